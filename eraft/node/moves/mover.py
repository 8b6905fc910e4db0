"""The driver of all moves to and from the data groups that this node leads.

For each such group, `Mover` keeps an `Exporter` (the source side) and an `Importer` (the target
side), and replaces both in a new term. It carries the messages between the two sides of a move,
whether they are on the same node or not. `Node.drain` calls `advance` when the mover is woken, or
when there is a new config table.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import Any

from eraft import limits
from eraft._impl import frames
from eraft.node.moves.move_frames import MoveOutcome, Page, Pull
from eraft.node.moves.move_proposals import MoveProposals, Reports
from eraft.node.moves.move_source import Exporter
from eraft.node.moves.move_target import Importer
from eraft.node.replica.snapshots.rate import Rate
from eraft.node.routing.router import Router
from eraft.node.shards.shard_base import ShardHost
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.table.catalog import Catalog
from eraft.node.table.meta_client import MetaClient

MOVE_BURST_S = 0.1  # the max length of a burst that exceeds the rate limit
_MESSAGES: dict[int, type[Pull | Page | MoveOutcome]] = {
    frames.MOVE_PULL: Pull,
    frames.MOVE_PAGE: Page,
    frames.MOVE_WORD: MoveOutcome,
}


@dataclass(slots=True, frozen=True)
class _Sides:
    """The moves of a group while its leader is here, in one term."""

    term: int
    proposals: MoveProposals
    exporter: Exporter
    importer: Importer


class Mover:
    """Advances the moves whenever an applied entry, a frame or a new table may allow that."""

    def __init__(
        self,
        host: ShardHost,
        router: Router,
        catalog: Catalog,
        meta: MetaClient,
    ) -> None:
        self.woken = False
        """Whether a move may be able to advance since the last turn."""
        self._host = host
        self._router = router
        self._catalog = catalog
        self.table = catalog.newest
        """The newest version that this node knows, even if it is not durable here yet.

        The logs of the groups decide about a move, so an older table after a crash does no harm.
        """
        self._reports = Reports(meta, host.turn)
        self._sides: dict[int, _Sides] = {}
        self._inbox: list[tuple[int, Pull | Page | MoveOutcome]] = []
        self._rate: Rate | None = None
        self._bytes_per_s = 0
        self.ended: deque[dict[str, int]] = deque(maxlen=limits.MOVES_REMEMBERED)
        """The last moves whose source was led here, for operators."""

    def tick(self) -> None:
        """Retry the moves that are waiting, if a group that is led here may take part in one."""
        self.woken = self.woken or bool(self.table.moves) or any(map(self._has_part, self._led()))

    def _has_part(self, shard: ShardReplica) -> bool:
        """Whether buckets of the group are moving, or the group leaves the cluster."""
        group = self.table.groups.get(shard.gid)
        # The weight is a group's share of the buckets. An operator's request to leave sets it to 0.
        leaving = group is not None and not group.weight
        return leaving or shard.state_machine.ownership.moving

    def _led(self) -> list[ShardReplica]:
        return [it for it in self._router.groups.values() if it.serving and it.leading]

    def on_frame(self, kind: int, node_id: int, body: bytes) -> None:
        """Called with a frame of another node; ProtocolError if it is malformed."""
        self._inbox.append((node_id, _MESSAGES[kind].decode(body)))
        self.woken = True

    def _send(self, node_id: int, message: Pull | Page | MoveOutcome) -> None:
        if node_id == self._host.node_id:
            self._inbox.append((node_id, message))
            self.woken = True
        elif isinstance(message, Page):
            self._host.outbox.send_bulk(node_id, message.encode())
        else:
            self._host.outbox.send_frame(node_id, message.encode())

    def advance(self) -> None:
        """Advance all moves as far as possible."""
        self.woken = False
        self.table = self._catalog.newest
        self._limit_rate()
        sides = {shard.gid: self._of(shard) for shard in self._led()}
        self._sides = sides
        inbox, self._inbox = self._inbox, []
        for node_id, message in inbox:
            self._deliver(node_id, message)
        moving = {gid for move in self.table.moves for gid in (move.src, move.dst)}
        for gid, side in sides.items():
            shard = self._router.groups[gid]
            if not (gid in moving or self._has_part(shard) or side.exporter.has_pulls):
                continue  # skip idle groups, as a node can lead a thousand
            side.proposals.keep({move.epoch for move in self.table.moves})
            side.exporter.advance(self.table)
            side.importer.advance(self.table)
            # The replica wakes the mover when it has applied this index. With 0, any entry does so,
            # because it may let a waiting pull be answered.
            shard.wake_at = 0 if side.exporter.has_pulls else side.proposals.next_index
            if min(side.exporter.budget_bytes, side.importer.budget_bytes) <= 0:
                self.woken = True  # the budget is spent, so the other pages wait a turn

    def progress(self) -> list[dict[str, Any]]:
        """Return the progress of the moves whose target is led here, for STATUS."""
        return [
            move for side in self._sides.values() for move in side.importer.progress(self.table)
        ]

    def _of(self, shard: ShardReplica) -> _Sides:
        """Return both sides of a group's moves, new ones for each term of its leader."""
        known = self._sides.get(shard.gid)
        term = shard.raft.term
        if known is not None and known.term == term:
            known.importer.rate = self._rate
            return known
        router = self._router
        proposals = MoveProposals(shard)
        return _Sides(
            term,
            proposals,
            Exporter(shard, router, proposals, self._reports, self._send, self.ended.append),
            Importer(shard, router, proposals, self._reports, self._send, self._rate),
        )

    def _limit_rate(self) -> None:
        bytes_per_s = self.table.move_bytes_per_s
        if bytes_per_s != self._bytes_per_s:
            self._bytes_per_s = bytes_per_s
            now_s = self._host.turn.now_s
            self._rate = Rate(bytes_per_s, MOVE_BURST_S, now_s) if bytes_per_s else None

    def _deliver(self, node_id: int, message: Pull | Page | MoveOutcome) -> None:
        """Deliver a message to the source or the target, if its group is led here."""
        if isinstance(message, Page):
            side = self._sides.get(message.head.target)
            if side is not None:
                side.importer.on_page(node_id, message)
            return
        side = self._sides.get(message.source)
        target = self.table.groups.get(message.target)
        # Only a node of the target group may pull rows, or tell the outcome.
        if side is None or target is None or node_id not in target.node_ids:
            return
        if isinstance(message, Pull):
            side.exporter.on_pull(node_id, message)
        else:
            side.exporter.on_outcome(message)
