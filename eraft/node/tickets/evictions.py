"""Evictions: the leader takes back the tickets of fronts that have fallen silent.

The tickets of a dead front would take jobs that no worker gets. So the leader logs an `_EVICT`:
first for the waiting tickets, and after a longer silence for the filled ones, whose elements
return. Moves that cannot be undone go last. A broken link evicts the waiting tickets at once.
`TicketServer` calls this at ticks, when a link breaks, and when its buckets change.

Silence counts from the last *new* message, because a front that gets no answers repeats its old
one. It counts only while this leader could have logged a message, and never faster than real time.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from dataclasses import dataclass

from eraft import limits
from eraft.node.shards.shard_base import NoReply
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.tickets import messages
from eraft.shardkv.tickets.messages import Extent, Head

CHECK_S = 0.25  # the interval at which all sessions are checked


@dataclass(slots=True)
class _Silence:
    message: tuple[int, int]
    """The start and the number of the front's last message."""
    duration_s: float = 0.0
    eviction: NoReply | None = None
    """The waiter for the last `_EVICT` of this silence, which tells if that is still under way."""


class Evictions:
    """The silence of each session in a group, while its replica here is `serving`.

    `is_own` is `Front.looks_after` of this node. `logging` has the buckets and nodes whose messages
    are on their way through the log.
    """

    def __init__(
        self,
        shard: ShardReplica,
        is_own: Callable[[int, int], bool],
        logging: Container[tuple[int, int]],
        is_connected: Callable[[int], bool],
    ) -> None:
        self._shard = shard
        self._is_own = is_own
        self._logging = logging
        self._is_connected = is_connected
        self._silences: dict[tuple[int, int], _Silence] = {}
        self._checked_s = shard.turn.now_s

    def tick(self) -> None:
        """Check the sessions if that is due."""
        if self._shard.turn.now_s - self._checked_s >= CHECK_S:
            self.check()

    def check(self) -> None:
        """Log the evictions that are due."""
        shard = self._shard
        now_s = self._shard.turn.now_s
        # A time in which this node has stood still does not count as silence.
        passed_s = min(now_s - self._checked_s, 2 * CHECK_S)
        self._checked_s = now_s
        # No message could be logged during a long command, or while the disks are full.
        if shard.has_long_work or shard.rows.torn or shard.refusal_of_all:
            return
        table = shard.state_machine.tickets
        node_id = shard.host.node_id
        before, self._silences = self._silences, {}
        for front in table.of_fronts:
            bucket, node = front
            session = table.records.session(bucket, node)
            if node == node_id and self._is_own(bucket, session.start):
                continue
            silence = before.get(front)
            message = (session.start, session.number)
            if silence is None or silence.message != message:
                silence = _Silence(message)
            elif front not in self._logging:
                silence.duration_s += passed_s
            self._silences[front] = silence
            # Only one `_EVICT` is under way for each session.
            if not (silence.eviction and silence.eviction.waiting) and not shard.batch_overfull:
                self._evict_if_due(Head(bucket, node, *message, session.evictions), silence)

    def _evict_if_due(self, head: Head, silence: _Silence) -> None:
        shard = self._shard
        is_dead = head.node == shard.host.node_id  # an earlier start of this node
        if is_dead or silence.duration_s >= limits.EVICT_LASTING_S:
            extent = Extent.ALL
        elif silence.duration_s >= limits.EVICT_FILLED_S:
            extent = Extent.FILLED
        elif silence.duration_s >= limits.EVICT_WAITING_S or not self._is_connected(head.node):
            extent = Extent.WAITING
        else:
            return
        if shard.state_machine.tickets.evictable(head, extent):
            silence.eviction = NoReply(1, shard.turn.now_s)
            shard.add(messages.eviction(head, extent), silence.eviction)
