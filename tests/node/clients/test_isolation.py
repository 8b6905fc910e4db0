"""Scripts and transactions are isolated as single commands are: same leader, order and clock."""

import pytest

from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World

OK = b"+OK\r\n"
HOUR_MS = 3_600_000


def script(command: str) -> bytes:
    """Return a script that calls a command on the key k."""
    return encoded(
        b"EVAL", b"return redis.call(unpack(ARGV))", b"1", b"k", *command.encode().split()
    )


def test_a_deposed_leader_does_not_answer_a_script_that_only_reads(
    world: World, client: Conversation
) -> None:
    deposed = client.node_id
    assert client.ask("SET k old") == OK
    world.paused.add(deposed)
    world.isolate(deposed)
    world.until(lambda: world.leader(1) != deposed)
    assert world.connect(world.leader(1)).ask("SET k new") == OK
    world.paused.remove(deposed)
    assert client.ask(script("GET k")) == b""
    assert world.nodes[deposed].replicas[1].serving
    world.heal()
    world.until(lambda: client.received != OK)
    assert client.received.startswith(OK + b"-MOVED")


@pytest.mark.slow
@pytest.mark.parametrize(
    "write",
    [b"SET k mine\r\n", b"SETRANGE k 0 mine\r\n", script("SET k mine")],
    ids=["fast path", "slow path", "script"],
)
def test_exec_waits_for_a_watch_in_the_same_pipeline(
    world: World, client: Conversation, write: bytes
) -> None:
    other = world.connect(client.node_id)
    assert other.ask("SET k old") == OK
    world.stalled.update(world.ids)  # so the WATCH comes before this write, and the EXEC behind it
    assert other.ask("SET k theirs") == b""
    client.ask(b"WATCH k\r\nMULTI\r\n" + write + b"EXEC\r\nGET k\r\n")
    world.stalled.clear()
    world.settle()
    assert client.received == OK + OK + b"+QUEUED\r\n*-1\r\n$6\r\ntheirs\r\n"


@pytest.mark.slow
@pytest.mark.parametrize("offset_ms", [-HOUR_MS, 0, HOUR_MS])
def test_scripts_run_on_the_clock_of_their_group(
    world: World, client: Conversation, offset_ms: int
) -> None:
    world.wall_offset_ms[client.node_id] = offset_ms
    assert client.ask(script("SET k v PX 60000"), "PTTL k") == OK + b":60000\r\n"
    world.tick(10)  # the log's clock stands still meanwhile
    left = client.ask("PTTL k")
    assert int(left[1:]) < 60_000
    assert client.ask(script("PTTL k")) == left
