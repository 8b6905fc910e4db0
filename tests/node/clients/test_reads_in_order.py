"""Random pipelines of reads, served a single read at a time: no connection sees time go back.

One client writes 1, 2, 3 ... to all keys at once. So each value shows which state a read has seen.
"""

from __future__ import annotations

import pytest

from eraft import limits
from tests.sim.commands import Refusal, parse
from tests.sim.conditions import Conditions
from tests.sim.opening import reopened
from tests.sim.portable_random import PortableRandom
from tests.sim.world import TICK_US, World

pytestmark = pytest.mark.slow


KEYS = ("{t}0", "{t}1", "{t}2")
EXPIRED = "{t}expired"
"""To read this key, a leader often has to write first: the log's clock is behind."""
STEPS = 120
PADDING_BYTES = 80
SMALL = {
    "REPLY_PIECE_BYTES": PADDING_BYTES,
    "ROWS_FETCHED_BYTES": PADDING_BYTES,
    "LARGE_READ_BYTES": limits.COMMAND_WORK_BYTES + PADDING_BYTES,
    "UNANSWERED_BYTES": PADDING_BYTES,
    "READ_WORK_BYTES": 1,
}
"""A turn serves a single read, and a padded value fills a reply."""


class Reader:
    """A connection that reads the shared keys, and that counts in a key of its own."""

    def __init__(self, world: World, node_id: int, number: int, readonly: bool) -> None:
        self.conversation = world.connect(node_id)
        self._own = f"{{t}}own{number}"
        self._readonly = readonly
        self._asked: list[int | None] = []
        """For each command what its reply has to be, None for a read of the shared keys."""
        self._count = 0

    def ask(self, rng: PortableRandom) -> None:
        """Send a few commands at once."""
        lines = []
        for _ in range(rng.choice((1, 1, 1, 2, 5))):
            if self._readonly or rng.random() < 0.7:
                key = rng.choice(KEYS)
                other = KEYS[0] if self._readonly else rng.choice((KEYS[0], EXPIRED))
                reads = (f"GET {key}", f"GETRANGE {key} 0 -1", f"MGET {key} {other}")
                lines.append(rng.choice(reads))
                self._asked.append(None)
            else:
                own = self._own
                lines.append(rng.choice((f"INCR {own}", f"GET {own}", f"GETRANGE {own} 0 -1")))
                self._count += lines[-1].startswith("INCR")
                self._asked.append(self._count)
        self.conversation.send("".join(f"{line}\r\n" for line in lines).encode())

    def check(self) -> int:
        """Check all replies. Return how many different states the reads have seen."""
        data, offset, state, states = self.conversation.received, 0, 0, 0
        for own in self._asked:
            answer = parse(data, offset)
            assert answer is not None, f"no reply to one of {len(self._asked)} commands"
            reply, offset = answer
            assert not isinstance(reply, Refusal), reply
            if own is not None:
                assert int(reply or 0) == own, "a read and a write of a connection change places"
                continue
            values = reply if isinstance(reply, list) else [reply]
            numbers = {
                int(value.rstrip(b"-")) for value in values if value not in (None, b"", b"x")
            }
            assert len(numbers) <= 1, "a read has seen half of a write"
            now = max(numbers, default=0)
            assert now >= state, f"a read sees state {now} after another one saw {state}"
            states += now > state
            state = now
        assert offset == len(data)
        return states


@pytest.mark.parametrize("seed", range(1, 9))
def test_reads_of_one_connection_never_go_back_in_time(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = PortableRandom(seed)
    for name, value in SMALL.items():
        if rng.random() < 0.7:
            monkeypatch.setattr(limits, name, value)
    conditions = Conditions(
        read_bytes=rng.choice((0, 0, PADDING_BYTES)), disk_us=rng.choice(((0, 0), (50, 500)))
    )
    world = reopened(1, 3, seed, conditions)
    leader = world.leader(1)
    follower = world.others(leader)[0]
    writer = world.connect(leader)
    readers = [Reader(world, leader, number, readonly=False) for number in range(1, 7)]
    readonly = Reader(world, follower, 7, readonly=True)
    readonly.conversation.client.session.readonly = True
    readers.append(readonly)
    memory = world.nodes[leader].service.memory
    ownership = world.nodes[leader].replicas[1].state_machine.ownership
    written = 0
    for _ in range(STEPS):
        for _ in range(rng.choice((0, 0, 1, 2))):
            written += 1
            values = (f"{written}{'-' * rng.choice((0, 0, PADDING_BYTES))}" for _ in KEYS)
            writer.send("MSET " + " ".join(map(" ".join, zip(KEYS, values, strict=True))))
        if rng.random() < 0.2:
            writer.send(f"SET {EXPIRED} x PX 1")
        for reader in readers:
            if rng.random() < 0.3:
                reader.ask(rng)
        if rng.random() < 0.05:
            ownership.version += 1  # as when buckets have moved: all reads are routed again
        memory.full = rng.random() < 0.05
        if rng.random() < 0.1:
            world.stalled ^= {follower}
        for _ in range(rng.randrange(3)):
            world.step()
        if rng.random() < 0.4:
            world.run_for(rng.choice((100, 100, 3_000, TICK_US)))
    memory.full = False
    world.stalled.clear()
    world.until(lambda: not any(reader.conversation.client.replies for reader in readers))
    world.tick(20)  # slow clients read what is left
    states = [reader.check() for reader in readers]
    assert sum(states) > 20, "the reads show too little of the order"
