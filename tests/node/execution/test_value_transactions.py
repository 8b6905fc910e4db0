"""A transaction that begins by returning one value is logged as it is, without a write set."""

import pytest

from eraft import features, limits
from tests.node.relay.fronts import OK, answer, replies
from tests.sim.conditions import Conditions
from tests.sim.conversation import encoded
from tests.sim.opening import reopened

pytestmark = pytest.mark.slow


def run(world, client, line, *, is_whole=True):
    """Return the reply to the EXEC of a transaction, and whether that has needed a write set."""
    scripts = world.nodes[world.leader(1)].replicas[1].scripts
    commands = [encoded(*it.encode().split()) for it in ("MULTI", *line.split(" | "), "EXEC")]
    runs = scripts.runs
    for piece in [b"".join(commands)] if is_whole else commands:
        client.send(piece)
        world.settle()
    reply = answer(world, client).rpartition(b"+QUEUED\r\n")[2]
    return reply, scripts.runs > runs


@pytest.mark.parametrize("is_whole", [True, False])
@pytest.mark.parametrize(
    ("before", "first"),
    [
        *(("SET k v", it) for it in ("GET k", "GETDEL k", "GETSET k w")),
        *(("RPUSH k v", it) for it in ("LPOP k", "RPOP k", "LINDEX k 0")),
        ("HSET k f v", "HGET k f"),
    ],
)
def test_one_value_at_the_beginning_needs_no_write_set(world, client, before, first, is_whole):
    answer(world, client, before)
    found = run(world, client, f"{first} | INCR {{k}}n | EXPIRE {{k}}n 9", is_whole=is_whole)
    assert found == (replies([b"v", 1, 1]), False)


@pytest.mark.parametrize("is_whole", [True, False])
@pytest.mark.parametrize(
    "line",
    [
        "SET k v | GET k",
        "GET k | GET k | SET k v",
        "GET k | APPEND k v",
        "LPOP k 2 | SET k v",
        pytest.param(f"GET k | SET k {'v' * limits.CACHED_ROW_BYTES}", id="large"),
    ],
)
def test_any_other_value_needs_one(world, client, line, is_whole):
    assert run(world, client, line, is_whole=is_whole)[1]


@pytest.mark.parametrize("mode", ["cluster", "standalone"])
@pytest.mark.parametrize("is_whole", [True, False])
def test_so_does_an_unfinished_upgrade(mode, is_whole):
    world = reopened(1, 3, 2, Conditions(), mode=mode, protocol=features.VALUE_TRANSACTIONS - 1)
    client = world.connect(world.leader(1))
    answer(world, client, "SET k v")
    found = run(world, client, "GET k | INCR {k}n", is_whole=is_whole)
    assert found == (replies([b"v", 1]), True)


def test_an_error_of_redis_in_the_first_command_ends_nothing(world, client):
    answer(world, client, "RPUSH k v")
    reply, _ = run(world, client, "GET k | INCR {k}n")
    assert reply.startswith(b"*2\r\n-WRONGTYPE")
    assert answer(world, client, "GET {k}n") == replies(b"1")


@pytest.mark.parametrize("watched", ["k", "{k}absent"])
@pytest.mark.parametrize("is_changed", [False, True])
def test_it_depends_on_its_watched_keys(place, world, client, watched, is_changed):
    answer(world, client, "SET k v", f"WATCH {watched}")
    if is_changed:
        answer(world, place.connect(), f"SET {watched} v", "DEL {k}absent")
    reply, _ = run(world, client, "GET k | SET k w")
    assert reply == (b"*-1\r\n" if is_changed else b"*2\r\n$1\r\nv\r\n" + OK)


@pytest.mark.ci
def test_a_value_that_no_reply_can_have_ends_it_without_an_effect(world, client, estimates):
    answer(world, client, f"SETRANGE k {limits.REPLY_SIZE_BYTES} x")
    world.tick()
    reply, _ = run(world, client, "GET k | INCR {k}n")
    assert reply == b"-REFUSED the reply exceeds 33554432 bytes; nothing was executed\r\n"
    assert answer(world, client, "EXISTS {k}n") == replies(0)
