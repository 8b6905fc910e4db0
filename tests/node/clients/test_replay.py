"""ERAFT.REPLAY: another server's writes take effect once, and nothing expires meanwhile."""

import pytest

from eraft.shardkv.replay import CHECKPOINTS
from eraft.tools.cluster_client.admin import encode
from tests.node.relay.fronts import OK, answer, leader_of, move, replies, shard_of, standalone

pytestmark = pytest.mark.slow


LONG_AGO = 1000


def request(expected: str, wanted: str, *commands: str) -> bytes:
    words = [word for it in commands for word in (len(it.split()), *it.split())]
    return encode("ERAFT.REPLAY", CHECKPOINTS[0], expected, wanted, *words)


def stored(world):
    client = world.connect(leader_of(world))
    assert answer(world, client, "ERAFT.STORED") == OK
    return client


def test_a_key_whose_time_has_passed_can_still_be_prolonged_in_another_group() -> None:
    world = standalone()
    past = (
        f"SET {{db0}}a 1 PXAT {LONG_AGO}",
        "HSET {db0}h f 1",
        f"HPEXPIREAT {{db0}}h {LONG_AGO} FIELDS 1 f",
    )
    assert answer(world, stored(world), request("", "1", *past)) == replies([b"1", 3, None])
    world.tick(40)
    move(world)
    world.tick(40)
    client = stored(world)
    later = ("INCR {db0}a", "PERSIST {db0}a", "HINCRBY {db0}h f 1", "HPERSIST {db0}h FIELDS 1 f")
    assert answer(world, client, request("1", "", *later)) == replies([b"", 2, None])
    assert answer(world, client, "GET {db0}a", "HGET {db0}h f") == replies(b"2", b"2")


@pytest.mark.parametrize("end", [request("1", ""), encode("DEL", CHECKPOINTS[0])])
def test_expired_keys_are_removed_once_the_checkpoint_is_gone(end: bytes) -> None:
    world = standalone()
    client = stored(world)
    answer(world, client, request("", "1", f"SET {{db0}}a 1 PXAT {LONG_AGO}"))
    world.tick(40)
    assert answer(world, client, "GET {db0}a", request("-", "")) == replies(None, [b"1", 2, None])
    answer(world, client, end)
    world.tick(4)
    assert answer(world, client, request("-", "")) == replies([b"", 0, None])


def test_a_repeat_has_no_effect_and_the_checkpoint_tells_all_failures() -> None:
    world = standalone()
    client, first = stored(world), request("", "1", "INCR {db0}n")
    assert answer(world, client, first, first) == replies([b"1", 2, None]) * 2
    commands = ("CLOCK 5", "INCR {db0}n", "CLOCK 1", "LPOP {db0}n", "SADD {db0}n x", "INCR {db0}n")
    failing, failed = request("1", "2", *commands), b"failed 1 2 of 4"
    assert answer(world, client, failing).startswith(
        b"*3\r\n$15\r\n%b\r\n:2\r\n$65\r\nWRONGTYPE" % failed
    )
    assert answer(world, client, failing, "GET {db0}n") == replies([failed, 2, None], b"3")


def test_only_the_replay_sees_its_clock() -> None:
    world = standalone()
    client = stored(world)
    timed = request("", "1", "FLUSHDB", "CLOCK 5000", "XADD {db0}s * f v")
    assert (
        answer(world, client, timed, "XADD {db0}t * f v", "XRANGE {db0}s - +").count(b"5000-0") == 1
    )
    assert shard_of(world).clock_ms > 10**12


@pytest.mark.parametrize(
    ("commands", "error"),
    [
        ([request("", "1", "SET {db1}a 1")], b"only writes to the database"),
        ([request("", "1", "RENAME {db0}a b")], b"only writes to the database"),
        ([request("", "1", "GET {db0}a")], b"only writes to the database"),
        ([request("", "1", "FLUSHALL")], b"only writes to the database"),
        ([request("", "1", "_OWN 1 0 5")], b"unknown command"),
        ([request("", "1", "SET {db0}a 1 EX")], b"syntax error"),
        ([request("", "1", "CLOCK 0")], b"syntax error"),
        ([request("", "1", *["DEL {db0}a"] * 1025)], b"at most 1024 commands"),
        ([encode("ERAFT.REPLAY", CHECKPOINTS[0], "", "1", 3, "DEL")], b"syntax error"),
        ([encode("ERAFT.REPLAY", "k", "", "1")], b"takes the key"),
        (["RESET", request("", "1")], b"follows ERAFT.STORED"),
        (["MULTI", request("", "1"), "EXEC"], b"not allowed in transactions"),
        (["ACL SETUSER default -flushdb", request("", "1", "FLUSHDB")], b"NOPERM"),
    ],
    ids=lambda it: it.decode() if isinstance(it, bytes) else "",
)
def test_a_wrong_request_has_no_effect(commands: list[bytes], error: bytes) -> None:
    world = standalone()
    assert error in answer(world, stored(world), *commands)
    assert answer(world, stored(world), request("-", "")) == replies([b"", 0, None])
