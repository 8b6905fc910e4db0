"""Requests with a token take effect once while buckets move and leaders crash."""

from __future__ import annotations

from typing import Any

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.node.shards.shard_base import NoReply
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import idempotency
from eraft.storage import rows as layout
from tests.hot.parsing import command
from tests.sim.check_moves import left_over
from tests.sim.moving import SMALL_MOVES
from tests.sim.scenario import SMALL_LOG, reliable, unreliable
from tests.sim.shards import Shards

pytestmark = pytest.mark.ci


MARK_BYTES = 4


class Request(NoReply):
    """Waits for the reply to one attempt."""

    __slots__ = ("reply",)

    def __init__(self, now_s: float) -> None:
        super().__init__(1, now_s)
        self.reply: Any = None

    def resolve(self, replies: list[Any], start: int) -> None:
        super().resolve(replies, start)
        self.reply = replies[start]


class Requests:
    """Appends a mark to a key for each token, over and over again."""

    def __init__(self, shards: Shards) -> None:
        self.shards = shards
        self.keys = [b"{%b}marks" % key for key in shards.keys]
        self.attempts: dict[tuple[bytes, bytes], list[Request]] = {}
        """By key and mark, which is the token too."""

    def _serving(self, key: bytes) -> tuple[int, int]:
        """Return the node and the group that serve a key, 0 without one."""
        bucket = hashing.bucket_of(key)
        for node_id, node in self.shards.world.nodes.items():
            for gid, replica in node.replicas.items():
                if (
                    isinstance(replica, ShardReplica)
                    and replica.serving
                    and replica.state_machine.ownership.served[bucket]
                ):
                    return node_id, gid
        return 0, 0

    def _ask(self, key: bytes, token: bytes, *request: bytes) -> Request | None:
        node_id, gid = self._serving(key)
        if not node_id:
            return None
        with self.shards.world.acting(node_id) as node:
            shard = node.replicas[gid]
            assert isinstance(shard, ShardReplica)
            attempt = Request(shard.turn.now_s)
            shard.add([idempotency.ONCE, key, token, b"1", b"", command(*request)], attempt)
            return attempt

    def send(self, key: bytes, mark: bytes) -> None:
        attempt = self._ask(key, mark, b"APPEND", key, mark)
        attempts = self.attempts.setdefault((key, mark), [])
        if attempt is not None:
            attempts.append(attempt)

    def send_some(self) -> None:
        """Send a new request, and some of those before again."""
        rng = self.shards.rng
        self.send(rng.choice(self.keys), b"%04d" % len(self.attempts))
        for _ in range(3):
            self.send(*rng.choice(list(self.attempts)))

    def replies(self, key: bytes, mark: bytes) -> set[int]:
        return {it.reply for it in self.attempts[key, mark] if isinstance(it.reply, int)}

    def value(self, key: bytes) -> bytes:
        """Read a key through the log of its group."""
        found: list[Request] = []

        def answered() -> bool:
            if not found or not found[-1].waiting:
                attempt = self._ask(key, b"read%d" % len(found), b"GETRANGE", key, b"0", b"-1")
                found.extend([attempt] if attempt is not None else [])
            return any(type(it.reply) is bytes for it in found)

        self.shards.until(answered, 30.0)
        value: bytes = next(it.reply for it in found if type(it.reply) is bytes)
        return value

    def check(self) -> None:
        """Repeat each request until it is answered; then look at its only effect."""

        def answered() -> bool:
            missing = [it for it in self.attempts if not self.replies(*it)]
            for key, mark in missing:
                now_s = self.shards.world.now_s
                if all(attempt.deadline_s < now_s for attempt in self.attempts[key, mark]):
                    self.send(key, mark)
            return not missing

        self.shards.until(answered, 30.0)
        for key in self.keys:
            value = self.value(key)
            marks = [value[at : at + MARK_BYTES] for at in range(0, len(value), MARK_BYTES)]
            assert sorted(marks) == sorted(mark for name, mark in self.attempts if name == key)
            for index, mark in enumerate(marks, 1):
                assert self.replies(key, mark) == {index * MARK_BYTES}


@pytest.mark.system
@pytest.mark.parametrize("lossy", [False, True])
def test_requests_take_effect_once_whatever_happens_to_their_group(
    lossy: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in SMALL_MOVES.items():
        monkeypatch.setattr(limits, name, value)
    shards = Shards(conditions=reliable(**SMALL_LOG))
    if lossy:
        shards.world.conditions = unreliable(**SMALL_LOG)
    requests = Requests(shards)
    moved = shards.world.checks.moves
    shards.meta("RATE", 5000)
    for step in range(200):
        requests.send_some()
        if step == 20:
            shards.join(2)
        elif step == 120:
            shards.leave(1)
        if step % 50 == 30:
            leader = shards.world.leader(shards.rng.choice([*shards.gids.values()]))
            shards.crash(*filter(None, [leader]))
        elif step % 50 == 49:
            shards.restart(*shards.world.ids)
        shards.run(0.03)
    shards.arrive()
    assert moved.moved >= 4
    requests.check()
    shards.run(1)
    for node in shards.world.nodes.values():
        for replica in node.replicas.values():
            assert not isinstance(replica, ShardReplica) or left_over(replica) == ""


def test_the_last_tokens_leave_too(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "TOKEN_MS", 5000)
    shards = Shards()
    requests = Requests(shards)
    requests.send_some()
    requests.check()
    replica = shards.replica(shards.nodes(1)[0])

    def kept() -> list[bytes]:
        rows, found = replica.rows, []
        for kind in layout.TOKENS:
            found += [key for key, _ in rows.scan(*layout.kind_range(rows.generation, kind))]
        return found

    shards.run(4)
    assert kept()
    shards.until(lambda: not kept())
