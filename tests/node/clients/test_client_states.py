"""What a connection waits for: which state follows which, and what is true in each."""

import pytest

from eraft import limits
from eraft.node.clients.client_states import (
    METASERVER,
    METASERVER_ASKED,
    PAUSED,
    READS,
    TURN,
    WRITE,
)
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import reopened
from tests.sim.portable_random import PortableRandom
from tests.sim.world import TICK_US, World


def test_an_event_that_cannot_happen_fails() -> None:
    with pytest.raises(AssertionError, match="paused while .* an expensive write is in an entry"):
        PAUSED[WRITE]
    with pytest.raises(AssertionError, match="metaserver asked while .* all reads are answered"):
        METASERVER_ASKED[READS]


def test_a_command_for_the_metaserver_waits_for_the_reads_before_it(
    world: World, client: Conversation
) -> None:
    client.send(b"GET a\r\nACL SETUSER x\r\nPING\r\n")
    states = []
    while not client.received.endswith(b"PONG\r\n"):
        states.append((client.client.awaits, client.client.reads))
        world.run_one()
    assert (METASERVER, 0) in states
    assert (METASERVER, 1) not in states
    assert client.received == b"$-1\r\n+OK\r\n+PONG\r\n"


SMALL = {
    "REPLY_PIECE_BYTES": 200,
    "LARGE_READ_BYTES": limits.COMMAND_WORK_BYTES,
    "UNANSWERED_BYTES": 300,
    "READ_WORK_BYTES": 1,
    "CHEAP_WRITE_BYTES": 500,
    "EXPENSIVE_WRITE_BYTES": 1500,
    "ANSWER_WORK_BYTES": 20 * limits.REQUEST_WORK_BYTES,
}
"""With these limits connections often wait."""
COMMANDS = (
    *("GET {a}", "GET {b}", "GETRANGE {a} 0 -1", "MGET {b} {b}x", "SET {a} 1", "INCR {b}n"),
    *(encoded(b"SET", b"{a}", bytes(700)), encoded(b"APPEND", b"{b}", bytes(900))),
    *("SET {b}x 1 PX 40", "PING", "DBSIZE", "SCAN 0", "FLUSHALL", "ACL SETUSER u", "CLIENT LIST"),
)


@pytest.mark.ci
@pytest.mark.parametrize("seed", (1, 4, 6))
def test_random_pipelines_keep_the_rules(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in SMALL.items():
        monkeypatch.setattr(limits, name, value)
    rng = PortableRandom(seed)
    conditions = Conditions(client_us=(0, 3000), read_bytes=400 * (seed % 2))
    world = reopened(2, 3, seed + 1, conditions)
    clients = [world.connect(rng.choice(world.ids)) for _ in range(6)]
    seen = set()
    for _ in range(150):
        client = rng.choice(clients)
        client.send(*(rng.choice(COMMANDS) for _ in range(rng.choice((1, 1, 2, 5, 20)))))
        if rng.random() < 0.1:
            world.stalled ^= {rng.choice(world.ids)}
        world.run_for(rng.choice((0, 100, 3000, TICK_US)))
        for it in (client.client for client in clients):
            assert not (it.awaits in (WRITE, METASERVER) and it.reads)
            assert it.awaits is not None or it.held is None
            seen.add(it.awaits)
    assert seen >= {None, TURN, READS, METASERVER}
    world.stalled.clear()
    world.until(lambda: all(client.client.answered for client in clients))
    assert not any(client.closed for client in clients)
