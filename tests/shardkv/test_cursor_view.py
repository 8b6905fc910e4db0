"""A declared function does the same on the view of compiled code as on that of Python."""

import random

import pytest

from eraft import limits
from eraft._core.kv import apply as compiled
from eraft._impl import apply, resp
from eraft._pure.kv import apply as pure
from eraft.shardkv import entry_executor
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import ALL_COMMANDS, Kind
from eraft.shardkv.errors import CommandError
from eraft.shardkv.handlers import runs_on_cursor
from eraft.shardkv.notifications import Notifier
from eraft.shardkv.types.chance import Chance
from eraft.shardkv.types.keyspace import View
from tests.hot.parsing import command
from tests.shardkv import random_commands, random_types
from tests.shardkv.group import Group
from tests.shardkv.types.trees import check_trees, make_tiny


def admitted(args):
    spec = validation.lookup(args)
    return spec, validation.admit(spec, args)


def draw(rng, kind):
    while True:
        if kind == "strings" or rng.random() < 0.05:
            args = random_commands.command(rng, own=True, keys=random_types.KEYS)
        else:
            args = random_types.mixed(rng, kind)
        try:
            spec, args = admitted(args)
        except CommandError:
            continue
        if spec.kind in (Kind.READ, Kind.WRITE) and args[0] != b"WATCH":
            return args


def prepared():
    group = Group()
    group.configure()
    group.execute("RPUSH", "first pages of the group", bytes(1000))
    return group


@pytest.mark.slow
@pytest.mark.parametrize("tiny", [False, True])
@pytest.mark.parametrize("kind", ["strings", *random_types.TYPES])
def test_both_views_make_the_same_replies_rows_and_notifications(kind, tiny, monkeypatch):
    if tiny:
        make_tiny(monkeypatch)
    monkeypatch.setattr(pure, "OK", resp.OK)
    rng, fast, reference = random.Random(f"{kind} {tiny}"), prepared(), prepared()
    for group in (fast, reference) if tiny else ():
        group.rows.notifier = Notifier(group.rows, "EAn")
    for _ in range(400):
        commands = [draw(rng, kind) for _ in range(8)]
        if rng.random() < 0.1:
            commands.append([b"PEXPIRE", rng.choice(random_types.KEYS), b"400"])
        if rng.random() < 0.2:
            commands = [[b"_EXEC", b"k", b"", b"".join(command(*args) for args in commands)]]
        step_ms, found = rng.choice((0, 1, 300)), []
        for group, implementation in ((fast, compiled), (reference, pure)):
            monkeypatch.setattr(apply, "apply_fast_path", implementation.apply_fast_path)
            group.wall_ms += step_ms
            replies = group.entry(*commands)
            encoded = resp.encode(replies, 0, len(replies), 3)
            found.append((encoded, group.rows.digest, group.rows.large, dict(group.rows.events)))
            group.rows.events.clear()
        assert found[0] == found[1], commands
    assert fast.dump() == reference.dump()
    check_trees(fast.dump())


@pytest.mark.parametrize("flags", ["", "EA"])
def test_ordinary_commands_do_not_leave_compiled_code(flags, monkeypatch):
    group = prepared()
    group.execute("SETBIT", "paged", 8 * limits.MIB, 1)
    group.rows.notifier = Notifier(group.rows, flags) if flags else None
    monkeypatch.setattr(entry_executor, "_KEYED", {})
    lines = """
        SETBIT s 7 1 | GETBIT s 7 | SETRANGE s 1 x | BITCOUNT s | STRLEN s | GETRANGE s 0 1 | TYPE s
        INCRBYFLOAT f 1.5 | INCRBYFLOAT f 1 | EXPIRE f 100 NX | EXPIREAT f 1
        HSETNX h f v | HKEYS h
        HINCRBYFLOAT h n 1.5 | HSCAN h 0 | PEXPIRE h 900 GT | RPUSH {k}l a b c d | LRANGE {k}l 0 -1
        RPOP {k}l 2 | LSET {k}l 0 x | LINSERT {k}l BEFORE x y | LREM {k}l 0 y | LMPOP 1 {k}l LEFT
        SADD {k}s a b c | SMEMBERS {k}s | SMOVE {k}s {k}t a | SUNION {k}s {k}t | SRANDMEMBER {k}s 2
        SPOP {k}s | ZADD z NX 1 a 2 b 3 c | ZINCRBY z 1 a | ZRANGEBYSCORE z -inf +inf | ZRANK z a
        ZRANGE z 0 -1 WITHSCORES | ZPOPMAX z | BZPOPMIN z 0 | ZREMRANGEBYSCORE z 0 9
        XADD x MAXLEN 9 1-1 f v | XGROUP CREATE x g 0 | XRANGE x - + | XPENDING x g | XLEN x
        XREADGROUP GROUP g c NOACK STREAMS x > | XAUTOCLAIM x g c 0 0 | XDEL x 1-1 | XTRIM x MINID 5
        SETBIT paged 99999 1 | GETBIT paged 99999 | APPEND paged x | BITFIELD paged INCRBY u8 0 1
        HSET e a 1 b 2 | HEXPIRE e 99 FIELDS 1 a | HTTL e FIELDS 1 a | HPERSIST e FIELDS 1 a
        HSETEX e EX 9 FIELDS 1 c 3 | HGETDEL e FIELDS 3 a b c
    """
    words = [it.encode().split() for it in lines.replace("\n", "|").split("|") if it.strip()]
    commands = [admitted(it)[1] for it in words]
    replies = group.entry(*commands)
    failed = [it for it, reply in zip(commands, replies, strict=True) if _is_error(reply)]
    assert not failed
    assert all(runs_on_cursor(ALL_COMMANDS[args[0]]) for args in commands)


def _is_error(reply):
    return isinstance(reply, resp.ReplyError)


def test_a_read_of_a_group_gets_all_that_the_budget_allows():
    """The view knows only the least budget, and must not cut the reply by that."""
    group, count = prepared(), limits.SMALL_CHANGE_PAGES
    group.configure(16 * count * limits.PAGE_BYTES)
    group.entry(*[[b"XADD", b"x", b"*", b"f", b"v"]] * count)
    group.entry(admitted(b"XGROUP CREATE x g 0".split())[1])
    ((_, entries),) = group.entry(b"XREADGROUP GROUP g c STREAMS x >".split())[0]
    assert len(entries) == count


def test_a_command_without_a_key_to_open_is_rejected_where_its_bucket_is_not_served():
    group = Group(own=None)
    commands = [
        b"ZRANGE z 0 -1",
        b"SETRANGE s 0 x",
        b"LPOP l 0",
        b"XREADGROUP GROUP g c STREAMS x >",
    ]
    replies = group.entry(*(it.split() for it in commands))
    assert all(isinstance(it, entry_executor.NotOwned) for it in replies)


def test_reads_draw_anew_within_one_millisecond():
    group = prepared()
    group.execute("SADD", "s", *range(30))
    assert len(set(group.entry(*[[b"SRANDMEMBER", b"s"]] * 20))) > 5


def test_a_draw_that_compiled_code_leaves_to_python_counts_once(monkeypatch):
    group, in_python, of_read = prepared(), [], Chance.of_read
    monkeypatch.setattr(
        Chance, "of_read", lambda view: in_python.append(isinstance(view, View)) or of_read(view)
    )
    monkeypatch.setattr(apply, "apply_fast_path", compiled.apply_fast_path)
    group.execute("SADD", "s", *range(30))
    count = limits.APPLY_WORK_BYTES // limits.ELEMENT_WORK_BYTES * 3 // 4  # it does half a turn
    _, drawn = group.entry([b"SRANDMEMBER", b"s"], [b"SRANDMEMBER", b"s", b"%d" % -count])
    assert len(drawn) == count
    assert in_python == [False, False, True]
    assert group.rows.draws.count == 2
