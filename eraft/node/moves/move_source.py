"""The source side of a move, at the leader of the group that gives buckets away.

`Exporter` answers each pull of the target with a page of rows (see `move_frames.py`). It logs
`_EXPORT` at the first pull, and `_FREEZE` when the target asks for that. It ends the move with
`_RELEASE` once the target serves the buckets, or with `_RESUME` if the move is cancelled. `Pace`
slows the first pass down while clients use the groups. `mover.py` calls the exporter.

A `Run` is a range of buckets that have the same state (see `shardkv/ownership.py`), with the epoch
and the other group (`peer`) of their last move. At the source, buckets go from OWNED to EXPORTING
(still served), then to FROZEN (no longer served), and at last to GONE. `MARKED` stands for
EXPORTING and FROZEN, in which each changed row gets a *dirty mark* for the next pass. The target
*activates* the buckets when it begins to serve them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass

from eraft import limits
from eraft._impl import apply, resp
from eraft.metaserver.operations import Cancelled
from eraft.metaserver.parts import Move
from eraft.metaserver.table import ConfigTable
from eraft.node.moves.move_frames import Chunk, MoveOutcome, Page, PageHead, Pull, Send
from eraft.node.moves.move_proposals import MoveProposals, Reports
from eraft.node.replica.proposals import NEVER
from eraft.node.routing.router import Router
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.moves import bucket_export
from eraft.shardkv.ownership import MARKED, Run, State

logger = logging.getLogger("eraft.moves")

# The max time for which the source holds a pull that it cannot answer at once.
MOVE_PULL_KEPT_S = 1.0
_GIVEN_UP = (State.FROZEN, State.GONE)
# The pause after a page grows by this much for each client command since the previous page.
MOVE_COMMAND_S = 500e-6
MOVE_REST_S = 0.2  # the max pause after a page


class Pace:
    """Pauses a move after each page for about as long as clients have waited because of the page.

    A pause is never longer than the page has taken. So a move has at least half of the time, and
    all of it while no client sends anything.
    """

    def __init__(self, served: int, now_s: float) -> None:
        """`served` is the number of client commands that both groups have executed so far."""
        self._served = served
        self._from_s = now_s

    def next_s(self, served: int, now_s: float) -> float:
        """Called with each pull; return when its page may be read."""
        meanwhile_s = (served - self._served) * MOVE_COMMAND_S
        rest_s = min(meanwhile_s, now_s - self._from_s, MOVE_REST_S)
        self._served = served
        self._from_s = now_s + max(rest_s, 0.0)
        return self._from_s


@dataclass(slots=True)
class _PendingPull:
    """A pull that is not answered yet."""

    pull: Pull
    node_id: int
    from_s: float
    """The earliest time for the answer, as `Pace` has set it."""
    until_s: float


class Exporter:
    """Answers the pulls for one group that this node leads, and ends the group's part in moves.

    The source serves frozen buckets again only if the target's applied state says that the move is
    cancelled. Until then, the target may have activated them.
    """

    def __init__(
        self,
        shard: ShardReplica,
        router: Router,
        proposals: MoveProposals,
        reports: Reports,
        send: Send,
        on_ended: Callable[[dict[str, int]], None],
    ) -> None:
        self._shard = shard
        self._router = router
        self._proposals = proposals
        self._reports = reports
        self._send = send
        self._on_ended = on_ended
        self._pulls: dict[int, _PendingPull] = {}
        """The last pull of each move."""
        self._paces: dict[int, Pace] = {}
        self._cancelled: set[int] = set()
        """The moves that their target has given up for good."""
        self._frozen_s: dict[int, float] = {}
        """When the buckets of a move were frozen, as far as this leader knows; `NEVER` once the
        target serves them."""
        self.budget_bytes = 0
        """The work budget for further pages in this turn. Other pulls wait for the next turn."""

    def on_pull(self, node_id: int, pull: Pull) -> None:
        """Take a pull of the target's leader, which replaces the last one."""
        from_s = now_s = self._shard.turn.now_s
        # Only the first pass is paced. The faster a later pass is, the fewer rows change meanwhile,
        # and the shorter is the freeze.
        if not pull.copied:
            served = self._shard.loads.total + pull.served
            from_s = self._paces.setdefault(pull.epoch, Pace(served, now_s)).next_s(served, now_s)
        until_s = from_s + MOVE_PULL_KEPT_S
        self._pulls[pull.epoch] = _PendingPull(pull, node_id, from_s, until_s)

    def on_outcome(self, outcome: MoveOutcome) -> None:
        """Called when the target says how a move has ended."""
        run = self._shard.state_machine.ownership.find(outcome.epoch)
        if run is None or run.state not in _GIVEN_UP or run.peer != outcome.target:
            return
        if not outcome.activated:
            # The target may have activated the buckets, and lost them since.
            self._router.activated.discard(outcome.epoch)
            self._cancelled.add(outcome.epoch)
        elif run.state == State.FROZEN and outcome.epoch not in self._router.activated:
            # Clients are sent to the target from now on, without waiting for the config table.
            self._router.activated.add(outcome.epoch)
            self._close(run)
            self._shard.host.listener.on_ownership_changed(self._shard.gid)

    @property
    def has_pulls(self) -> bool:
        """Whether the next applied entry may let a pull be answered."""
        return bool(self._pulls)

    def advance(self, table: ConfigTable) -> None:
        """Close moves that are over, and answer the pulls that can be answered now."""
        shard = self._shard
        ownership = shard.state_machine.ownership
        runs = [run for run in ownership.moving_runs if run.state in MARKED]
        frozen = {run.epoch for run in runs if run.state == State.FROZEN}
        self._frozen_s = {epoch: it for epoch, it in self._frozen_s.items() if epoch in frozen}
        for run in runs:
            self._close(run)
        for epoch in [*self._cancelled]:
            given_up = ownership.find(epoch)
            if given_up is None or given_up.state not in _GIVEN_UP:
                self._cancelled.remove(epoch)
            elif given_up.state == State.GONE:  # the target had them, and has lost them since
                self._resume(epoch, given_up.peer, given_up.start, given_up.end, cancelled=True)
        for move in table.moves:
            if move.cancelling and move.src == shard.gid:
                self._cancel(move)
        for old in self._paces.keys() - {move.epoch for move in table.moves}:
            del self._paces[old]
        self.budget_bytes = limits.MOVE_PAGE_BYTES
        now_s = shard.turn.now_s
        for epoch, pending in list(self._pulls.items()):
            if self.budget_bytes <= 0:
                break
            if now_s >= pending.until_s or (
                now_s >= pending.from_s and self._answer(pending, table)
            ):
                del self._pulls[epoch]

    # The end of a move

    def _close(self, run: Run) -> None:
        """End the group's part if the target or the table says that the move is over."""
        closed = self._router.closed(run.epoch)
        if run.state == State.FROZEN:
            frozen_s = self._frozen_s.setdefault(run.epoch, self._shard.turn.now_s)
            if closed or run.epoch in self._router.activated:
                # The target serves the buckets. That is recorded once, and then they are released.
                if frozen_s != NEVER:
                    self._frozen_s[run.epoch] = NEVER
                    self._record_end(run, self._shard.turn.now_s - frozen_s)
                self._proposals.command(b"_RELEASE", run.epoch)
            elif run.epoch in self._cancelled:
                self._resume(run.epoch, run.peer, run.start, run.end, cancelled=True)
        elif closed:
            # The move has ended before a freeze, so this group keeps the buckets.
            self._resume(run.epoch, run.peer, run.start, run.end, cancelled=False)

    def _record_end(self, run: Run, frozen_s: float) -> None:
        """Log and record, for operators, that the other group serves the buckets from now on."""
        frozen_ms = round(1000 * frozen_s)
        logger.info(
            "move %d: buckets %d to %d moved to group %d; they were unavailable for %d ms",
            run.epoch,
            run.start,
            run.end,
            run.peer,
            frozen_ms,
        )
        self._on_ended(
            {
                "epoch": run.epoch,
                "start": run.start,
                "end": run.end,
                "src": self._shard.gid,
                "dst": run.peer,
                "frozen_ms": frozen_ms,
            }
        )

    def _cancel(self, move: Move) -> None:
        """Cancel a move unless its buckets are frozen. Before the freeze no target activates."""
        runs = self._shard.state_machine.ownership.within(move.start, move.end)
        if all(run.state == State.OWNED and run.epoch == move.epoch for run in runs):
            # Only `_RESUME` leaves the buckets OWNED with this epoch, so it has been applied.
            self._reports.make(Cancelled(move.epoch))
        elif all(run.state in (State.OWNED, State.EXPORTING) for run in runs):
            self._resume(move.epoch, move.dst, move.start, move.end, cancelled=False)

    def _resume(self, epoch: int, dst: int, start: int, end: int, *, cancelled: bool) -> None:
        """Propose that this group keeps the buckets of a move.

        `cancelled` says that the target has given up. Only then may frozen or gone buckets return.
        """
        self._proposals.command(b"_RESUME", epoch, dst, start, end, cancelled)

    # Answers

    def _answer(self, pending: _PendingPull, table: ConfigTable) -> bool:
        """Answer or drop a pull; return False if it has to wait."""
        pull = pending.pull
        shard = self._shard
        proposals = self._proposals
        run = shard.state_machine.ownership.find(pull.epoch)
        if run is None:
            # The group's log does not know this move yet.
            return self._export(pull, table)
        if run.state not in MARKED or run.peer != pull.target:
            return True
        if shard.applied < pull.index or proposals.under_way(pull.epoch):
            return False
        # Rows that are not in the store yet have no dirty marks.
        shard.host.writing.write(shard.rows)
        if shard.rows.pending:
            return False
        if run.state == State.FROZEN:
            # Writes that were admitted before the freeze go to the new group, before any later one.
            if pending.node_id == shard.host.node_id and shard.has_outdated_writes:
                return False
        elif pull.freeze:
            proposals.command(b"_FREEZE", pull.epoch)
            return False
        page = self._page(pull, run)
        self.budget_bytes -= page.work_bytes
        self._send(pending.node_id, page)
        return True

    def _export(self, pull: Pull, table: ConfigTable) -> bool:
        """Propose `_EXPORT` if the move is open; return whether the pull is to be dropped."""
        move = table.open_move(pull.epoch)
        if move is None:
            return self._router.closed(pull.epoch)
        if move.cancelling or move.src != self._shard.gid:
            return True
        self._proposals.command(b"_EXPORT", move.epoch, move.dst, move.start, move.end)
        return False

    def _page(self, pull: Pull, run: Run) -> Page:
        shard = self._shard
        state_machine = self._shard.state_machine
        found = bucket_export.read(
            state_machine.rows,
            state_machine.clock_ms,
            run,
            copied=pull.copied,
            upto=pull.upto,
            cursor=pull.cursor,
            limit_bytes=limits.MOVE_PAGE_BYTES,
            limit_rows=limits.MOVE_PAGE_ROWS,
        )
        head = PageHead(
            pull.epoch,
            pull.target,
            pull.term,
            pull.number,
            # A pull with 0 begins a new pass, at the present index.
            pull.pass_start or shard.applied,
            shard.applied,
            state_machine.flushed(pull.epoch),
            run.state == State.FROZEN,
            found.last,
            shard.now_ms,
        )
        return Page(head, _chunks(found, shard.rows.data_prefix))


def _chunks(found: bucket_export.Page, prefix: bytes) -> tuple[Chunk, ...]:
    """Return the commands of a page, cut into entries for the target's log."""
    chunks: list[Chunk] = []
    batch = resp.WriteBatch(prefix, limits.MOVE_CHUNK_BYTES)
    # A full batch becomes a chunk only when another row follows, so the last chunk always gets the
    # cursor of the whole page.
    until = found.until
    for command, cursor in zip(found.rows, found.cursors, strict=True):
        if batch.full:
            chunks.append(_chunk(until, batch))
        batch.add(command)
        if batch.full:
            until = cursor
    chunks.append(_chunk(found.until, batch))
    return tuple(chunks)


def _chunk(until: bytes, batch: resp.WriteBatch) -> Chunk:
    rows = batch.count
    # Cut off the timestamp of the entry, as the target adds its own.
    return Chunk(until, batch.take(0)[apply.COMMANDS_OFFSET :], rows)
