"""Replicas weigh replies alike, and begin no command once the room is used."""

from random import Random

import pytest

from eraft import features, limits
from eraft._impl import apply, reply_codec, resp
from eraft.shardkv import transactions
from eraft.shardkv.command_table.bounded import REPLY_PER_BYTE
from eraft.shardkv.entry_executor import NO_ROOM
from eraft.shardkv.errors import REPLY_TOO_LARGE
from eraft.shardkv.types.budget import EXCEEDED
from tests.compat.record_batches import TAG, batch, encoded
from tests.compat.recorded import admitted, once, transaction
from tests.shardkv.group import Group, encode
from tests.shardkv.ticket_front import Front

NOW, BEFORE = features.WEIGHED_REPLIES, features.WEIGHED_REPLIES - 1
LARGE = b"x" * limits.LARGE_REPLY_BYTES


def group_of(protocol=NOW):
    group = Group()
    group.configure(protocol=protocol)
    group.entry(batch(1, 1, 1, b""))  # a node's first batch has no compiled handler
    return group


def follow(group, *commands):
    """Apply an entry as a follower does."""
    group.index += 1
    group.state_machine.apply(group.rows, group.index, 1, encode(group.wall_ms, *commands), None)


@pytest.mark.parametrize("is_interpreted", [False, True])
def test_a_batch_stops_behind_the_reply_that_uses_its_room(monkeypatch, is_interpreted):
    lines = "SET #s v", "GET #s", "RPUSH #l abc", "LPOP #l 2", "INCR #s", "INCRBYFLOAT #f 1"
    parts = [*map(encoded, lines)]
    parts += [resp.encode_command([b"_EXEC", TAG, b"", it + parts[0]]) for it in parts[::2]]
    parts.append(resp.encode_command([b"_EXEC_VALUE", TAG, b"", parts[1] + parts[0]]))
    if is_interpreted:
        monkeypatch.setattr(apply, "apply_fast_path", lambda *_: 0)
    for seed in range(60):
        rng, group, follower, older = Random(seed), group_of(), group_of(), group_of(BEFORE)
        commands = rng.choices(parts, k=9)
        whole = batch(1, 1, 2, b"".join(commands))
        monkeypatch.setattr(limits, "BATCH_REPLY_BYTES", 50)
        replies, count = reply_codec.decode(older.entry(whole)[0]), rng.randint(1, 8)
        assert len(replies) == 9
        limits.BATCH_REPLY_BYTES = reply_codec.weight(replies[:count]) + seed % 2
        count += seed % 2
        assert group.entry(whole, whole) == [reply_codec.encode(replies[:count])] * 2
        follow(follower, whole)
        shorter = group_of()
        shorter.entry(batch(1, 1, 2, b"".join(commands[:count])))
        assert group.rows.digest == follower.rows.digest == shorter.rows.digest


def test_a_batch_weighs_the_jobs_that_return_in_its_entry(monkeypatch):
    front = Front()
    front.execute("RPUSH", TAG + b"l", LARGE)
    front.send("BLPOP $l 0")
    monkeypatch.setattr(limits, "BATCH_REPLY_BYTES", len(LARGE))
    ranges = batch(1, 1, 1, encoded("LRANGE #l 0 -1") * 5)
    _, replies = front.entry(front.message(back=[front.serial]), ranges)
    assert reply_codec.decode(replies) == [[LARGE]]


@pytest.mark.parametrize("write", ["INCR #n", "INCRBYFLOAT #n 1"])
def test_the_writes_of_a_script_are_never_cut(monkeypatch, write):
    group = group_of()
    monkeypatch.setattr(limits, "BATCH_REPLY_BYTES", 50)
    group.entry(batch(1, 1, 2, encoded(write) * 20, b"*1\r\n:1\r\n"))
    assert group.execute("GET", TAG + b"n") == b"20"


@pytest.mark.parametrize("protocol", [BEFORE, NOW])
@pytest.mark.parametrize("take", ["LPOP l", "LPOP l 1", "GETEX s", "SET s v NX GET"])
def test_a_full_entry_refuses_values_and_executes_the_rest(monkeypatch, protocol, take):
    monkeypatch.setattr(limits, "ENTRY_REPLY_BYTES", 2 * len(LARGE))
    leader, follower = group_of(protocol), group_of(protocol)
    fill = [b"RPUSH", b"l", *[LARGE] * 9], [b"SET", b"s", LARGE], [b"HSET", b"h", b"f", LARGE]
    reads = admitted("HGET h f | GET s | HGET h f")
    rest = [*admitted("SET n 1 | RPUSH l x"), transaction("HINCRBYFLOAT h n 1 | XADD h 1 a b")]
    entry = [*reads, *admitted(take) * 3, *rest]
    leader.entry(*fill), follower.entry(*fill)
    for _ in range(2):
        replies = leader.entry(*entry)
        follow(follower, *entry)
        assert replies[:3] == [LARGE, LARGE, NO_ROOM]
        assert replies[3] == replies[4] and replies[3] in (LARGE, [LARGE])
        assert replies[5] == (NO_ROOM if protocol == NOW else replies[3])
        assert replies[6] == resp.OK and replies[7] > 0 and replies[8][0].isdigit()
        assert leader.rows.digest == follower.rows.digest


def test_small_values_take_no_room_of_an_entry(monkeypatch):
    monkeypatch.setattr(limits, "ENTRY_REPLY_BYTES", 100)
    group, value = group_of(), LARGE[8:]
    group.execute("RPUSH", "l", *[value] * 3)
    assert group.entry(*admitted("LPOP l") * 3) == [value] * 3


@pytest.mark.parametrize("pop", ["ZPOPMIN z 20", "BZMPOP 0 1 z MIN COUNT 20"])
@pytest.mark.parametrize("protocol", [BEFORE, NOW])
def test_a_pop_whose_reply_is_too_large_takes_nothing(monkeypatch, pop, protocol):
    monkeypatch.setattr(limits, "WRITE_REPLY_BYTES", 300)
    group = group_of(protocol)
    group.execute("ZADD", "z", *range(40))
    assert (group.execute(*pop.split()) is REPLY_TOO_LARGE) == (protocol == NOW)
    assert group.execute("ZCARD", "z") == 20 * (protocol == NOW)


@pytest.mark.parametrize(("score", "size_bytes"), [("7", 19), ("0.1", 37), ("1e17", 23)])
def test_a_pop_is_refused_by_the_real_size_of_its_scores(monkeypatch, score, size_bytes):
    """Replicas have to agree on these sizes: another format of scores needs another protocol."""
    group = group_of()
    group.execute("ZADD", "z", score, "m")
    monkeypatch.setattr(limits, "WRITE_REPLY_BYTES", size_bytes - 1)
    assert group.execute("ZPOPMIN", "z", 2) is REPLY_TOO_LARGE
    limits.WRITE_REPLY_BYTES += 1
    assert [*map(tuple, group.execute("ZPOPMIN", "z", 2))] == [(b"m", float(score))]


@pytest.mark.parametrize("option", ["", "CLAIM 0"])
def test_a_consumer_gets_fewer_entries_and_no_error(monkeypatch, option):
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 5000)
    monkeypatch.setattr(limits, "WRITE_REPLY_BYTES", 5100)
    group = group_of()
    group.entry(*admitted("XGROUP CREATE s g 0 MKSTREAM" + " | XADD s * f v" * 100))
    ((_, entries),) = group.execute(*f"XREADGROUP GROUP g c {option} STREAMS s >".split())
    assert 20 < len(entries) < 100


def test_the_values_of_one_token_take_no_room_of_the_next(monkeypatch):
    monkeypatch.setattr(limits, "TOKEN_REPLIES_BYTES", 100)
    group = group_of()
    group.execute("RPUSH", "l", LARGE)
    script = once("a", transaction("LPOP l"), b":1\r\n")
    assert group.entry(script, once("b", transaction("XADD s 1 f v"))) == [1, [b"1-0"]]


def test_the_memory_budget_halves_no_logged_transaction(monkeypatch):
    monkeypatch.setattr(limits, "SMALL_CHANGE_PAGES", 1)
    group, push = Group(), "RPUSH l" + f" {'x' * 500}" * 100
    group.configure(budget_bytes=1)
    assert group.entry(transaction(f"DEL l | {push}"), *admitted(push)) == [[0, 100], EXCEEDED]


def value_transaction(line):
    return [transactions.EXEC_VALUE, *transaction(line)[1:]]


@pytest.mark.parametrize("is_interpreted", [False, True])
@pytest.mark.parametrize("first", ["GET s", "HGET h f", "LPOP l"])
def test_a_full_entry_refuses_a_whole_transaction_with_a_value(monkeypatch, first, is_interpreted):
    monkeypatch.setattr(limits, "ENTRY_REPLY_BYTES", 2 * len(LARGE))
    if is_interpreted:
        monkeypatch.setattr(apply, "apply_fast_path", lambda *_: 0)
    leader, follower = group_of(), group_of()
    fill = [b"RPUSH", b"l", *[LARGE] * 9], [b"SET", b"s", LARGE], [b"HSET", b"h", b"f", LARGE]
    leader.entry(*fill), follower.entry(*fill)
    entry = [value_transaction(f"{first} | INCR n | HINCRBYFLOAT h n 1")] * 3
    assert leader.entry(*entry) == [[LARGE, 1, b"1"], [LARGE, 2, b"2"], NO_ROOM]
    follow(follower, *entry)
    assert leader.execute("GET", "n") == b"2"
    assert leader.rows.digest == follower.rows.digest


def test_riding_reads_of_the_leader_take_no_room_of_a_transactions_value(monkeypatch):
    monkeypatch.setattr(limits, "ENTRY_REPLY_BYTES", 2 * len(LARGE))
    group = group_of()
    group.execute("SET", "s", LARGE)
    replies = group.entry(*admitted("GET s") * 3, value_transaction("GET s | INCR n"))
    assert replies == [LARGE, LARGE, NO_ROOM, [LARGE, 1]]


@pytest.mark.parametrize("first", ["GET s", "GETDEL s", "GETSET s v"])
def test_a_limit_in_the_first_command_ends_a_transaction_on_all_replicas(first):
    leader, follower = group_of(), group_of()
    grow = admitted(f"SETRANGE s {limits.REPLY_SIZE_BYTES} x")
    leader.entry(*grow), follower.entry(*grow)
    digest, entry = leader.rows.digest, value_transaction(f"{first} | INCR n")
    assert leader.entry(entry) == [REPLY_TOO_LARGE + b"; nothing was executed"]
    follow(follower, entry)
    assert leader.rows.digest == follower.rows.digest == digest


def test_the_largest_reply_of_a_transaction_with_a_value_fits_behind_a_full_batch():
    reply_bytes = limits.REPLY_SIZE_BYTES + REPLY_PER_BYTE * limits.CACHED_ROW_BYTES
    assert limits.BATCH_REPLY_BYTES + reply_bytes <= limits.RELAY_REPLIES_BYTES
