"""The log entries and the reports to the metaserver by which a move advances.

Both sides of a move (`move_source.py` and `move_target.py`) derive their next step from the applied
state again and again, and so ask for the same step many times. The two classes here suppress these
repetitions. `MoveProposals` proposes commands and pages to a group's log, and `Reports` sends
operations to the metaserver. A move is identified by its epoch.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from eraft import limits
from eraft._impl import resp
from eraft.metaserver.operation_kinds import Operation
from eraft.node.replica.proposals import NEVER
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.table.meta_client import MetaClient
from eraft.node.turn import Turn


@dataclass(slots=True)
class _Proposal:
    index: int
    """The index of its last entry, 0 once that is applied."""
    words: tuple[object, ...]
    """The command, empty for a page."""
    at_s: float


class MoveProposals:
    """The entries that moves propose to one group. Each move has one proposal under way at most.

    A proposal gets no reply. The applied state shows whether it took effect, and so a later leader
    can tell that as well as this one.
    """

    def __init__(self, shard: ShardReplica) -> None:
        self._shard = shard
        self._last: dict[int, _Proposal] = {}
        self.commit_s = 0.0
        """The time from the last proposal until it was applied here."""

    def under_way(self, epoch: int) -> bool:
        """Whether the last proposal of a move is not applied yet."""
        last = self._last.get(epoch)
        return last is not None and last.index > self._shard.applied

    @property
    def next_index(self) -> float:
        """The next index at which one of the proposals will be applied."""
        applied = self._shard.applied
        return min((it.index for it in self._last.values() if it.index > applied), default=NEVER)

    def command(self, name: bytes, epoch: int, *numbers: int) -> None:
        """Propose a command, unless the last proposal of the move is under way.

        The state machine may refuse a command, so the same one is not repeated at once.
        """
        now_s = self._shard.turn.now_s
        last = self._last.get(epoch)
        words = (name, epoch, *numbers)
        if last and last.words == words and now_s < last.at_s + limits.MOVE_TELL_AGAIN_S:
            return
        if self.under_way(epoch) or not self.possible:
            return
        shard = self._shard
        if name == b"_FREEZE" and shard.batch.count:
            # Propose the open write batch first, as it may have riding reads from before the move.
            # After the freeze these would be rejected, while later writes of the same connections
            # to other buckets would take effect.
            shard.proposing.propose()
            shard.turn.touch(shard)
            # Wait if that entry has overloaded Raft, or if a long script has reserved the next one.
            # This does not test `saturated`, because a steady load would then put off the freeze.
            if shard.raft.overloaded or shard.reserved:
                return
        batch = self.entry()
        batch.add([name, *(b"%d" % number for number in (epoch, *numbers))])
        self.propose(epoch, batch, words)

    @property
    def possible(self) -> bool:
        """Whether the group can take an entry now."""
        shard = self._shard
        return shard.serving and shard.proposes and not shard.saturated

    def entry(self) -> resp.WriteBatch:
        """Return a write batch for the commands of an entry."""
        return resp.WriteBatch(self._shard.rows.data_prefix, limits.ENTRY_TARGET_BYTES)

    def propose(self, epoch: int, batch: resp.WriteBatch, words: tuple[object, ...] = ()) -> None:
        """Propose the content of the write batch as the next entry of a move."""
        shard = self._shard
        index = shard.propose(batch.take(shard.now_ms), ())
        shard.turn.touch(shard)
        self._last[epoch] = _Proposal(index, words, shard.turn.now_s)

    def keep(self, epochs: set[int]) -> None:
        """Update `commit_s`, and forget the applied proposals of moves that are not in `epochs`."""
        applied = self._shard.applied
        now_s = self._shard.turn.now_s
        for epoch, last in list(self._last.items()):
            if last.index <= applied and last.index:
                self.commit_s = now_s - last.at_s
                last.index = 0
            if epoch not in epochs and not last.index:
                del self._last[epoch]


class Reports:
    """Reports of this node's leaders to the metaserver, repeated until its table shows them."""

    def __init__(self, meta: MetaClient, turn: Turn) -> None:
        self._meta = meta
        self._turn = turn
        self._again_s: dict[Operation, float] = {}
        """By report: when it may be sent again. That is NEVER while it awaits its answer."""

    def make(self, operation: Operation) -> None:
        """Send a report, unless the same one is under way or was answered just now."""
        now_s = self._turn.now_s
        if now_s < self._again_s.get(operation, 0.0):
            return
        self._again_s = {it: again_s for it, again_s in self._again_s.items() if again_s > now_s}
        self._again_s[operation] = NEVER

        def on_answer(answer: dict[str, Any]) -> None:
            self._again_s[operation] = self._turn.now_s + limits.MOVE_ASK_AGAIN_S

        self._meta.request(operation, on_answer)
