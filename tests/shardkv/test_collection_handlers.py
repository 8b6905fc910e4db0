"""The compiled handlers of collections do the same as the declared functions of their commands."""

import random
from pathlib import Path
from typing import Any

import pytest

from eraft import limits
from eraft._core.kv import apply as compiled
from eraft._core.kv import handler_table
from eraft._impl import apply, resp
from eraft._pure.kv import apply as pure
from eraft.shardkv import entry_executor
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from eraft.shardkv.notifications import Notifier
from eraft.shardkv.types import longdouble
from eraft.storage.replica_rows import RocksStore
from tests.hot.parsing import command
from tests.shardkv.group import Group
from tests.shardkv.types.trees import check_trees, make_tiny

NAMES = [name for name in handler_table.NAMES if name in ALL_COMMANDS]
NAMES = [name for name in NAMES if ALL_COMMANDS[name].on_collections]
SCORES = [b"0", b"-0", b"-0.0", b"1", b"-1.5", b"007", b"0.1", b"9" * 32, b"1700000000000.25"]
BOUNDS = [*SCORES, b"-inf", b"-inf", b"+inf", b"(1", b"+INF"]
ODD = [b"1.", b".5", b"1e3", b"-", b"", b"inf", b"nan", b"1.2.3", b"9" * 400, b"--1", b"NX", b"1_0"]
TIMEOUTS = [b"0", b"1", b"1", b"-1", b"0.5", b"9" * 18]
STREAMS = [b"XADD", b"XADD", b"XREADGROUP", b"XREADGROUP", b"XACK", b"XDEL"]
GROUP_CHANGES = [
    *["XGROUP CREATE <key> <group> 0 MKSTREAM"] * 4,
    *("XGROUP SETID <key> <group> 0 ENTRIESREAD 0", "XGROUP DELCONSUMER <key> <group> g"),
]
GENERIC = [
    "DEL $", "SET $ v", "SETEX $ 1 v", "SETNX $ v", "MSET {k}s v $ v", "GETSET $ v", "INCR $",
    *["PEXPIRE $ 900", "PERSIST $", "EXISTS $", "PTTL $", "EXPIRE $ 100"] * 2,
]  # fmt: skip


def text(rng: random.Random, names: int = 40) -> bytes:
    sizes = (limits.ITEM_BYTES - rng.randrange(20), limits.ITEM_NAME_BYTES - rng.randrange(14), 90)
    size = limits.CACHED_ROW_BYTES + 1 if rng.random() < 0.002 else rng.choice((*sizes, *[0] * 9))
    return (b"%d" % rng.randrange(-2, names)).ljust(size, b".")


def fraction(rng: random.Random) -> bytes:
    """Return a decimal number, often with runs of zeros or nines, at which rounding carries."""
    digits = rng.choice(("0123456789", "0123456789", "0", "09", "05", "00000001"))
    whole, decimals = ("".join(rng.choices(digits, k=rng.randint(0, it))) for it in (16, 21))
    text = rng.choice(("", "-")) + (whole or "0") + (f".{decimals}" if decimals else "")
    return text.encode()


def _admitted(line: str, key: bytes, group: bytes) -> list[bytes]:
    args = [{"<key>": key, "<group>": group}.get(it, it.encode()) for it in line.split()]
    return validation.admit(validation.lookup(args), args)


def _near_id(rng: random.Random, now_ms: int) -> bytes:
    odd = rng.choice((b"5", b"5--1", b"-5", b"x"))
    return b"%d-%d" % (now_ms, rng.randrange(3)) if rng.random() < 0.98 else odd


def draw(rng: random.Random, now_ms: int) -> list[bytes]:
    """Return a command that has a handler, mostly on a key of its type."""
    name = rng.choice([*NAMES, b"HSET", b"SADD", b"ZADD", b"LPUSH", b"RPUSH", *STREAMS])
    spec = ALL_COMMANDS[name]
    group = spec.group if rng.random() < 0.99 else "list"
    key, other = (b"{k}%b%d" % (group.encode(), rng.randrange(2)) for _ in range(2))
    if rng.random() < 0.02:
        return [key if it == "$" else it.encode() for it in rng.choice(GENERIC).split()]
    repeats = range(rng.choice((1, 1, 2, 7)))
    if name == b"ZADD":
        scores = [rng.choice(SCORES if rng.random() < 0.98 else ODD) for _ in repeats]
        return [name, key, *(it for score in scores for it in (score, text(rng)))]
    if name == b"XADD":
        trim = rng.choice(
            ([], [b"MAXLEN", b"~", rng.choice((b"3", b"0", b"-1"))], [b"MAXLEN", b"9"])
        )
        fields = [text(rng) for _ in range(2 * len(repeats) - (rng.random() < 0.02))]
        return [name, key, *trim, b"*" if rng.random() < 0.99 else b"2000000000000-5", *fields]
    if name == b"XREADGROUP":
        group, consumer = (rng.choice((b"g", b"g", b"", b"n" * 240)) for _ in range(2))
        if rng.random() < 0.15:
            return _admitted(rng.choice(GROUP_CHANGES), key, group)
        options = rng.choice(("COUNT 1", "COUNT 2 BLOCK 0", "BLOCK 5 COUNT 9", "", "COUNT 0"))
        return [name, b"GROUP", group, consumer, *options.encode().split(), b"STREAMS", key, b">"]
    if name == b"XACK":
        return [name, key, rng.choice((b"g", b"")), *(_near_id(rng, now_ms) for _ in repeats)]
    if name == b"XDEL":
        return [name, key, _near_id(rng, now_ms)]
    if name == b"XTRIM":
        sign, length = rng.choice((b"~", b"~", b"=")), rng.choice((b"3", b"9", b"0", b"-1"))
        return [name, key, rng.choice((b"MAXLEN", b"maxlen", b"MINID")), sign, length]
    if name in (b"ZRANGEBYSCORE", b"ZREMRANGEBYSCORE"):
        bounds = [rng.choice(BOUNDS if rng.random() < 0.9 else ODD) for _ in range(2)]
        if name == b"ZREMRANGEBYSCORE":
            return [name, key, bounds[0], rng.choice(bounds)]
        options = rng.choice(("", "LIMIT 0 9", "LIMIT x 9", "LIMIT 0 x", "LIMIT 0", "WITHSCORES"))
        return [name, key, *bounds, *options.encode().split()]
    if name == b"LTRIM":
        start = rng.choice((b"0", b"0", b"1", b"-9", b"-90", b"12"))
        return [name, key, start, rng.choice((b"-1", b"-1", b"-2", b"-90", b"9", b"90", b"x"))]
    if name in (b"ZRANGE", b"ZREVRANGE", b"ZREMRANGEBYRANK"):
        start = rng.choice((b"0", b"0", b"1", b"3", b"-1", b"-3", b"-90", b"90"))
        stop = rng.choice((start, start, start, b"0", b"-1", b"-4", b"7", b"x"))
        options = ("",) if b"REM" in name else ("", "", "WITHSCORES", "withscores", "REV")
        return [name, key, start, stop, *rng.choice(options).encode().split()]
    if name == b"LREM":
        return [name, key, rng.choice((b"1", b"-1", b"-1", b"0", b"2")), text(rng, 10)]
    if name in (b"BLPOP", b"BRPOP"):
        keys = rng.sample((key, other, b"{k}none", b"{k}s"), rng.randint(1, 3))
        return [name, *keys, rng.choice(TIMEOUTS)]
    if name == b"BZPOPMIN":
        return [name, rng.choice((key, key, b"{k}none", b"{k}s")), rng.choice(TIMEOUTS)]
    if name in (b"LMOVE", b"BLMOVE", b"BRPOPLPUSH"):
        ends = rng.choices((b"LEFT", b"RIGHT", b"left", b"Right", b"UP"), k=2 * (b"MOVE" in name))
        return [name, key, other, *ends, *rng.choices(TIMEOUTS, k=name != b"LMOVE")]
    if name == b"HINCRBY":
        return [name, key, text(rng, 3), rng.choice((b"1", b"-7", b"9" * 18, b"9" * 19))]
    if name == b"HINCRBYFLOAT":
        return [name, key, text(rng, 3), rng.choice((b"1e3", b"9" * 30, *[fraction(rng)] * 9))]
    arguments = spec.syntax.arguments[1:]
    arguments += arguments[len(arguments) - spec.syntax.repeated :] * (len(repeats) - 1)
    return [name, key, *(other if it.is_key else text(rng) for it in arguments)]


@pytest.mark.ci
@pytest.mark.parametrize("tiny", [False, True])
def test_handlers_make_the_same_replies_and_rows(
    tiny: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if tiny:
        make_tiny(monkeypatch)
    monkeypatch.setattr(limits, "TRIM_SLACK", 5)
    monkeypatch.setattr(pure, "OK", resp.OK)
    rng, rocks = random.Random(tiny), RocksStore(str(tmp_path / "rocks"))
    fast, reference = Group(rocks), Group()
    for group in (fast, reference) if tiny else ():
        group.rows.notifier = Notifier(group.rows, "EAn")
    for step in range(900):
        for group in (fast, reference) if step == 450 else ():
            group.configure()  # streams follow other rules in the newest protocol
        commands = [draw(rng, fast.wall_ms) for _ in range(10)]
        if rng.random() < 0.2:
            name = rng.choice((b"_EXEC", b"_EXEC_VALUE"))
            commands = [[name, b"k", b"", b"".join(command(*args) for args in commands)]]
        step_ms, found = rng.choice((0, 0, 0, 1, 300)), []
        for group, implementation in ((fast, compiled), (reference, pure)):
            monkeypatch.setattr(apply, "apply_fast_path", implementation.apply_fast_path)
            group.wall_ms += step_ms
            machine, rows = group.state_machine, group.rows
            replies = group.entry(*commands)
            group.entry(*machine.due(group.wall_ms, 5), *machine.garbage.due(2))
            encoded = resp.encode(replies, 0, len(replies), 3)
            found.append((encoded, rows.digest, rows.large, rows.new_pages))
        assert found[0] == found[1], commands
        if rng.random() < 0.1:
            fast.rows.write()
    assert fast.dump() == reference.dump()
    assert fast.rows.events == reference.rows.events
    check_trees(fast.dump())
    rocks.close()


def test_fractions_are_added_with_the_rounding_of_a_long_double(monkeypatch) -> None:
    monkeypatch.setattr(apply, "apply_fast_path", compiled.apply_fast_path)
    rng, group = random.Random(0), Group()
    pairs = [(fraction(rng), fraction(rng)) for _ in range(4000)]
    pairs += [(old, b"-" + old.lstrip(b"-")[:-1] + b"1") for old, _ in pairs[:1000]]
    commands = []
    for old, increment in pairs:
        commands += [b"HSET", b"h", b"f", old], [b"HINCRBYFLOAT", b"h", b"f", increment]
    for pair, reply in zip(pairs, group.entry(*commands)[1::2], strict=True):
        assert reply == longdouble.to_text(longdouble.add(*map(longdouble.parse, pair))), pair


def test_ordinary_commands_need_no_declared_function(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(apply, "apply_fast_path", compiled.apply_fast_path)
    group = Group()
    group.execute("RPUSH", "first pages of the group", bytes(1000))
    group.entry([b"XADD", b"q", b"1-1", b"f", b"v"], _admitted(GROUP_CHANGES[0], b"q", b"g"))
    monkeypatch.setattr(entry_executor, "_KEYED", {})
    lines = """
        HSET h f v | HMSET h g w | HINCRBY h n 2 | HGET h f | HMGET h f x | HEXISTS h f | HLEN h
        HINCRBYFLOAT h n 0.25 | SMEMBERS none
        HGETALL h | EXPIRE h 100 | HDEL h f | SADD s a | SISMEMBER s a | SCARD s | SREM s a
        LPUSH {k}l a b | RPUSH {k}l c d | LLEN {k}l | LPOP {k}l | RPOP {k}l | RPOPLPUSH {k}l {k}m
        ZADD z 1.5 a | ZSCORE z a | ZCARD z | ZREM z a | XADD x MAXLEN ~ 10 * f v | DEL h
        LREM {k}l -1 c | LTRIM {k}m 0 9 | ZRANGEBYSCORE z 0 9 LIMIT 0 5 | XTRIM x MAXLEN ~ 10
        RPUSH {k}l e f | BLPOP {k}l 0 | BRPOP {k}none {k}l 5 | LMOVE {k}m {k}l left RIGHT
        BLMOVE {k}l {k}m RIGHT RIGHT 1 | BRPOPLPUSH {k}m {k}l 0
        ZADD z 1 a 2 b | ZPOPMIN z | XREADGROUP GROUP g c COUNT 1 STREAMS q > | XACK q g 1-1
        BZPOPMIN z 5 | ZPOPMIN z | ZADD z 1 a 2 b | ZRANGE z 0 0 WITHSCORES | ZREVRANGE z 1 -1
        ZREMRANGEBYRANK z 0 -2 | ZREMRANGEBYSCORE z -inf 5 | ZRANGEBYSCORE z -inf +inf
    """
    commands = [it.encode().split() for it in lines.replace("\n", "|").split("|") if it.strip()]
    replies: list[Any] = group.entry(*commands)
    assert not any(isinstance(reply, resp.ReplyError) for reply in replies)
    assert {args[0] for args in commands} >= set(NAMES)


@pytest.mark.parametrize("size", [limits.CACHED_ROW_BYTES + 1, limits.LARGE_READ_BYTES + 1])
def test_only_the_read_of_a_huge_element_is_left_to_python(size: int, monkeypatch) -> None:
    monkeypatch.setattr(apply, "apply_fast_path", compiled.apply_fast_path)
    group, large = Group(), bytes(size)
    group.entry([b"RPUSH", b"l", large], [b"HSET", b"h", b"large", large])
    marks = {*group.rows.large}
    with monkeypatch.context() as patch:
        patch.setattr(entry_executor, "_KEYED", {})
        lines = "RPUSH l a b|RPOP l|LLEN l|HSET h f v|HGET h f|EXPIRE h 9|PERSIST h|EXPIRE l 9 NX"
        replies = group.entry(*(it.encode().split() for it in lines.split("|")))
        assert replies == [3, b"b", 2, 1, b"v", 1, 1, 1]
        assert group.rows.large == marks and len(marks) == 2
        assert group.entry([b"RPUSH", b"l", large], [b"HDEL", b"h", b"large"]) == [3, 1]
    declared, (function, at) = [], entry_executor._KEYED[b"LPOP"]
    spy = (lambda *args: declared.append(args) or function(*args)), at
    monkeypatch.setitem(entry_executor._KEYED, b"LPOP", spy)
    assert group.entry([b"LPOP", b"l"]) == [large]
    assert bool(declared) == (size > limits.LARGE_READ_BYTES)


@pytest.mark.parametrize("is_upgraded", [False, True])
@pytest.mark.parametrize("size", [1, 300, 5000])
def test_streams_are_trimmed_in_the_same_blocks(
    is_upgraded: bool, size: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    add = [b"XADD", b"q", b"*", b"f", bytes(size)]
    capped = [*add[:2], b"MAXLEN", b"~", b"7", *add[2:]]
    read = [b"XREADGROUP", b"GROUP", b"g", b"c", b"COUNT", b"8", b"STREAMS", b"q", b">"]
    trim, length = [b"XTRIM", b"q", b"MAXLEN", b"~", b"3"], [b"XLEN", b"q"]
    commands = [*[add] * 20, read, *[capped, length] * 130, *[add] * 110, trim, length, trim]
    found = []
    for implementation in (compiled, pure):
        monkeypatch.setattr(apply, "apply_fast_path", implementation.apply_fast_path)
        group = Group()
        if is_upgraded:
            group.configure()
        group.rows.notifier = Notifier(group.rows, "Et")
        group.execute("RPUSH", "first pages of the group", bytes(1000))
        group.entry(_admitted(GROUP_CHANGES[0], b"q", b"g"))
        replies = group.entry(*commands)
        assert replies[-3] > 0 and replies[-1] == 0
        encoded = resp.encode(replies, 0, len(replies), 3)
        found.append((encoded, group.rows.digest, group.dump(), group.rows.events))
    assert found[0] == found[1]


@pytest.mark.parametrize("bounds", [(0, 5), (5, 5), (5, 9)])
def test_a_range_of_scores_is_not_empty_if_a_member_is_at_its_bound(
    bounds: tuple[int, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(apply, "apply_fast_path", compiled.apply_fast_path)
    group = Group()
    group.execute("RPUSH", "first pages of the group", bytes(1000))
    group.execute("ZADD", "k", 5, "due")
    assert group.entry([b"ZRANGEBYSCORE", b"k", *(b"%d" % it for it in bounds)]) == [[b"due"]]


def test_any_number_of_changed_pages_is_written_in_the_same_order(monkeypatch) -> None:
    fast, reference = Group(), Group(generation=2)
    for count in range(1, 24):
        fields = [b"%d" % it for it in range(count)]
        pairs = [it for field in fields for it in (field, bytes(1000))]
        for group, implementation in ((fast, compiled), (reference, pure)):
            monkeypatch.setattr(apply, "apply_fast_path", implementation.apply_fast_path)
            replies = group.entry([b"HSET", b"h", *pairs], [b"HDEL", b"h", *reversed(fields)])
            assert replies == [count, count]
        assert fast.rows.digest == reference.rows.digest
