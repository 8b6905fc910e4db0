"""A script or transaction that changes nothing adds nothing to the log."""

import pytest

from tests.node.execution.places import FRONTS, only_in
from tests.node.relay.fronts import answer, replies
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow


def script(*commands: str) -> bytes:
    """Return a script that calls commands, and answers with the reply to the last one."""
    calls = [f"redis.call({str(it.split())[1:-1]})" for it in commands]
    source = " ".join([*calls[:-1], "return", calls[-1]])
    return encoded(b"EVAL", source.encode(), b"1", b"k")


def last_index(place) -> int:
    return place.world.nodes[place.leader].replicas[1].entries.last_index


@pytest.mark.parametrize(
    "request_",
    [
        [script("LMOVE {k}a {k}taken RIGHT LEFT", "LMOVE {k}b {k}taken RIGHT LEFT")],
        [script("ZPOPMIN {k}due 5", "SREM {k}set other", "SET k other NX")],
        ["MULTI", "LPOP {k}a 2", "LMPOP 2 {k}a {k}b LEFT", "EXEC"],
    ],
)
def test_writes_that_find_nothing_are_not_logged(place, world, client, request_):
    answer(world, client, "SET k v", "SADD {k}set member")
    before = last_index(place)
    assert b"ERR" not in answer(world, client, *request_)
    assert last_index(place) == before


@pytest.mark.parametrize(
    ("before", "write", "read", "expected"),
    [
        ("RPUSH k a", "LPOP k", "EXISTS k", 0),
        ("SET k 1", "INCR k", "GET k", b"2"),
        ("SET k 1", "INCRBYFLOAT k 1", "GET k", b"2"),
        ("SET k 1", "SUNIONSTORE k {k}none", "EXISTS k", 0),
    ],
)
def test_one_change_among_them_takes_effect(world, client, before, write, read, expected):
    answer(world, client, before)
    answer(world, client, script("LPOP {k}none", write, "LPOP {k}none"))
    assert answer(world, client, read) == replies(expected)


@only_in(*FRONTS)
@pytest.mark.parametrize("write", ["INCR k", "SUNIONSTORE k {k}set"])
def test_a_second_change_of_a_row_on_one_write_set_is_logged(world, client, write):
    answer(world, client, "SADD {k}set a")
    answer(world, client, script("SET k 1"), script(write))
    expected = b"$1\r\n2\r\n" if write == "INCR k" else b"-WRONGTYPE"
    assert answer(world, client, "GET k").startswith(expected)


def test_a_message_is_published_although_no_row_changes(place, world, client):
    subscriber = place.connect()
    subscriber.ask("SUBSCRIBE news")
    world.until(lambda: b"subscribe" in subscriber.received)
    answer(world, client, script("LPOP k", "PUBLISH news m"))
    world.until(lambda: subscriber.received.endswith(replies([b"message", b"news", b"m"])))


@only_in(*FRONTS)
def test_a_flush_takes_effect_although_it_leaves_no_changed_row(world, client):
    answer(world, client, "SET k v")
    answer(world, client, script("FLUSHDB"))
    assert answer(world, client, "EXISTS k") == replies(0)
