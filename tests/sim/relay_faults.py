"""Faults that aim at the relay: its frames are lost, or come again at the worst moment."""

from __future__ import annotations

from eraft._impl import frames
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import WRITES, Answer, AttemptId
from tests.sim.faults import Nemesis
from tests.sim.network import KIND_OFFSET
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

ECHO_US = (0, 300_000)
KINDS = ("writes", "reads", "long reads")


class RelayFaults:
    """Sees each frame that is sent. The network also loses, doubles and delays them blindly."""

    def __init__(self, world: World, nemesis: Nemesis, rng: PortableRandom) -> None:
        self._world = world
        self._nemesis = nemesis
        self._rng = rng
        self._echo_share = rng.choice((0.0, 0.5, 1.0))
        self._loss_share = rng.choice((0.0, 0.02, 0.1))
        self._attempts: dict[tuple[int, int, int], tuple[int, bytes]] = {}
        """By front, leader and database: the leader's incarnation, and the last frame of writes."""
        self._answers: dict[tuple[int, int, int, int], tuple[int, bytes]] = {}
        """By front, kind, database and number: the last answer, behind its sender."""

    def passes(self, sender: int, to: int, frame: bytes) -> bool:
        """Return whether a frame goes its way."""
        if self._nemesis.over:
            return True
        if frame[KIND_OFFSET] == frames.RELAY:
            self._on_attempt(sender, to, frame)
        return frame[KIND_OFFSET] != frames.RELAYED or self._on_answer(sender, to, frame)

    def _on_attempt(self, front: int, leader: int, frame: bytes) -> None:
        """Let the answer to an earlier attempt come first, or that to an earlier start."""
        head, _, commands, *_ = relay_frames.decode_request(frame[KIND_OFFSET + 1 :])
        kind, database, _, number, _ = head
        self._trace(front, leader, head, f"{len(commands)} bytes")
        if kind == WRITES:
            self._attempts[front, leader, database] = self._world.incarnation(leader), frame
        if earlier := self._answers.get((front, kind, database, number)):
            self._echo(0, earlier[0], front, earlier[1])

    def _on_answer(self, leader: int, front: int, frame: bytes) -> bool:
        """Let an attempt that was not logged come again. Return whether the answer passes."""
        head, answer, *_ = relay_frames.decode_answer(frame[KIND_OFFSET + 1 :])
        kind, database, _, number, _ = head
        self._trace(leader, front, head, answer.name)
        self._answers[front, kind, database, number] = leader, frame
        if kind == WRITES and answer is not Answer.DONE:
            incarnation, attempt = self._attempts[front, leader, database]
            if incarnation == self._world.incarnation(leader):
                self._echo(self._rng.within(ECHO_US), front, leader, attempt)
        return kind != WRITES or self._rng.random() >= self._loss_share

    def _trace(self, sender: int, to: int, head: AttemptId, what: str) -> None:
        kind, database, _, number, attempt = head
        batch = f"{KINDS[min(kind, len(KINDS) - 1)]} {number}.{attempt} of db{database}"
        self._world.trace(f"relay from node {sender} to node {to}: {batch}: {what}")

    def _echo(self, delay_us: int, sender: int, to: int, frame: bytes) -> None:
        if self._rng.random() < self._echo_share:
            self._world.network.stray(delay_us, sender, to, frame)
