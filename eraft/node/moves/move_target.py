"""The target of a move: the leader of the group that receives the buckets, and drives the move."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from enum import Enum
from typing import Any

from eraft import limits
from eraft._impl import apply, hashing
from eraft.errors import InvariantViolation, ProtocolError
from eraft.metaserver.operations import Done, Emptied
from eraft.metaserver.parts import Move
from eraft.metaserver.table import ConfigTable
from eraft.node.moves.move_frames import MoveOutcome, Page, Pull, Send
from eraft.node.moves.move_proposals import MoveProposals, Reports
from eraft.node.replica.snapshots.rate import Rate
from eraft.node.routing.router import Router
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import batches, idempotency
from eraft.shardkv.moves.bucket_transfer import ChunkHead, Import, after_chunk
from eraft.shardkv.ownership import Run, State
from eraft.shardkv.tickets import records
from eraft.shardkv.types import pages, row_commands

logger = logging.getLogger("eraft.moves")

MOVE_ASKED_BYTES = 8 * limits.MIB  # of pages that are in flight to a group
MOVE_COMMIT_S = 0.1  # of an entry of the target: if it takes longer, the source keeps serving
_ROW_COMMANDS = {
    b"SET": 3,
    b"_PUT": 4,
    b"_DROP": 2,
    row_commands.RESTORE: row_commands.RESTORE_ARGS,
    idempotency.COPY: 3,
    batches.COPY: 3,
}
"""The commands that a page may have beside `_ROW`, with the number of their arguments."""


class Step(Enum):
    """The target's next step in an open move."""

    WAIT = "waits until an earlier move of these buckets has ended"
    IMPORT = "begins"
    COPY = "copies"
    CANCEL = "gives up"
    ACTIVATED = "serves the buckets"
    CANCELLED = "has given up"


def next_step(move: Move, runs: list[Run]) -> Step:
    """Return the next step, given the applied state of the buckets in the target."""
    newest = max(run.epoch for run in runs)
    if newest == move.epoch:
        state = runs[0].state
        if state == State.IMPORTING:
            return Step.CANCEL if move.cancelling else Step.COPY
        return Step.CANCELLED if state == State.GONE else Step.ACTIVATED
    held = (State.OWNED, State.EXPORTING, State.FROZEN)
    if newest > move.epoch or any(run.state in held for run in runs):
        return Step.WAIT
    return Step.CANCEL if move.cancelling else Step.IMPORT


def may_freeze(record: Import, commit_s: float) -> bool:
    """Whether the source is to stop serving before the next pass, as little is left to copy.

    If clients write so much that this is never the case, the limit doubles with each further pass.
    So every move ends, with nearly the shortest freeze that is possible.
    """
    late = record.passes - limits.MOVE_PASSES
    small = record.last_bytes <= limits.MOVE_FREEZE_BYTES << max(late, 0)
    return record.copied and small and (late >= 0 or commit_s <= MOVE_COMMIT_S)


def check_rows(commands: bytes, start: int, end: int) -> None:
    """Raise ProtocolError unless these are rows of the buckets from `start` to `end`."""
    if len(commands) > limits.ENTRY_COMMAND_BYTES:
        raise ProtocolError(f"page: an entry of {len(commands)} bytes")
    offset = 0
    while offset < len(commands):
        try:
            args, offset = apply.read_command(commands, offset)
        except InvariantViolation as error:
            raise ProtocolError(f"page: {error}") from None
        if not start <= _check_row(args) <= end:
            raise ProtocolError(f"page: {args[1][:40]!r} is not in buckets {start}-{end}")


def _check_row(args: list[bytes]) -> int:
    """Return the bucket of the row that a command copies; ProtocolError if it is none."""
    if args[0] == pages.COPY:
        return pages.check_copy(args)
    if args[0] == records.COPY:
        return records.check_copy(args)
    if len(args) != _ROW_COMMANDS.get(args[0]):
        raise ProtocolError(f"page: a row as {args[0][:20]!r} with {len(args)} arguments")
    if args[0] == idempotency.COPY:
        idempotency.check(args[1], args[2])
        return idempotency.bucket_of(args[1])
    if args[0] == batches.COPY:
        batches.check(args[1], args[2])
        return batches.bucket_of(args[1])
    if args[0] == row_commands.RESTORE:
        row_commands.check_restore(args)
    return hashing.bucket_of(args[1])


@dataclass(slots=True)
class _Asked:
    """The pull that is outstanding for a move, and its answer until that can be proposed."""

    pull: Pull
    node_id: int
    """The node of the source's leader."""
    again_s: float
    size_bytes: int
    """The max size of the answer, 0 once it is proposed."""
    page: Page | None = None


class Importer:
    """Carries out the moves to one group while its leader is here."""

    def __init__(
        self,
        shard: ShardReplica,
        router: Router,
        proposals: MoveProposals,
        reports: Reports,
        send: Send,
        rate: Rate | None,
    ) -> None:
        self._shard = shard
        self._router = router
        self._proposals = proposals
        self._reports = reports
        self._send = send
        self.rate = rate
        """Limits the rows that arrive, None for no limit."""
        self._asked: dict[int, _Asked] = {}
        self._ahead: dict[int, Import] = {}
        """By epoch: the record as it will be once the proposed pages are applied."""
        self._told_s: dict[int, float] = {}
        self.waits: dict[int, str] = {}
        """By epoch: why a move has to wait, for operators."""
        self.budget_bytes = 0
        """The work budget for further pages in this turn. Others wait for the next turn."""

    def on_page(self, node_id: int, page: Page) -> None:
        """Called with a page; only the answer to the last pull counts."""
        asked = self._asked.get(page.head.epoch)
        if asked is None or asked.page is not None:
            return
        pull, head = asked.pull, page.head
        if (asked.node_id, pull.term, pull.number) != (node_id, head.term, head.number):
            return
        asked.page = page
        if self.rate is not None:
            self.rate.spend(sum(len(chunk.commands) for chunk in page.chunks))

    def advance(self, table: ConfigTable) -> None:
        """Take the next step of each move to the group that has one now."""
        gid, ownership = self._shard.gid, self._shard.state_machine.ownership
        moves = [move for move in table.moves if move.dst == gid]
        epochs = {move.epoch for move in moves}
        self._asked = {epoch: it for epoch, it in self._asked.items() if epoch in epochs}
        self._ahead = {epoch: it for epoch, it in self._ahead.items() if epoch in epochs}
        self.waits.clear()
        self.budget_bytes = limits.MOVE_PAGE_BYTES
        for move in moves:
            step = next_step(move, ownership.within(move.start, move.end))
            if step is Step.COPY:
                self._copy(move, self._shard.state_machine.imports[move.epoch])
            else:
                self._carry_out(move, step)
        for run in ownership.moving_runs:
            if run.state == State.IMPORTING and self._router.closed(run.epoch):
                self._proposals.command(b"_CANCEL", run.epoch, run.peer, run.start, run.end)
        group = table.groups.get(gid)
        leaves = group is not None and not group.weight
        has_some = ownership.moving or State.OWNED in ownership.states
        if leaves and not (moves or has_some or table.ranges(gid)):
            self._reports.make(Emptied(gid))

    def _carry_out(self, move: Move, step: Step) -> None:
        if step is Step.WAIT:
            self.waits[move.epoch] = step.value
        elif step in (Step.ACTIVATED, Step.CANCELLED):
            self._report_end(move, activated=step is Step.ACTIVATED)
        else:
            name = b"_IMPORT" if step is Step.IMPORT else b"_CANCEL"
            self._proposals.command(name, move.epoch, move.src, move.start, move.end)

    def _report_end(self, move: Move, *, activated: bool) -> None:
        """Tell the source and the metaserver how a move has ended, until the table shows it."""
        if activated:
            self._reports.make(Done(move.epoch))
        now_s = self._shard.turn.now_s
        leader = self._shard.host.leader_of(move.src)
        if leader and now_s >= self._told_s.get(move.epoch, 0.0):
            self._told_s = {it: at_s for it, at_s in self._told_s.items() if at_s > now_s}
            self._told_s[move.epoch] = now_s + limits.MOVE_TELL_AGAIN_S
            self._send(leader, MoveOutcome(move.epoch, move.src, move.dst, activated))

    def progress(self, table: ConfigTable) -> list[dict[str, Any]]:
        """Return the progress of the moves to this group, for STATUS."""
        state_machine = self._shard.state_machine
        found = []
        for move in table.moves:
            if move.dst != self._shard.gid:
                continue
            step = next_step(move, state_machine.ownership.within(move.start, move.end))
            record = state_machine.imports.get(move.epoch, Import())
            phase = step.value
            if step is Step.COPY and record.copied:
                phase = "copies the last changes" if record.frozen else "copies changes"
            found.append(
                {
                    **move._asdict(),
                    "phase": phase,
                    "rows": record.rows,
                    "bytes": record.bytes,
                    "passes": record.passes,
                    "waits": self.waits.get(move.epoch),
                }
            )
        return found

    # Copying

    def _copy(self, move: Move, record: Import) -> None:
        """Propose the page that has arrived, or ask for the next one."""
        epoch, now_s = move.epoch, self._shard.turn.now_s
        under_way = self._proposals.under_way(epoch)
        if under_way:
            record = self._ahead.get(epoch, record)
        asked = self._asked.get(epoch)
        if asked is not None and asked.pull.number == record.chunks + 1:
            if asked.page is not None:
                if not under_way and self.budget_bytes > 0 and self._takes_rows(epoch):
                    page, asked.page, asked.size_bytes = asked.page, None, 0
                    self.budget_bytes -= page.work_bytes
                    self._propose(move, record, page)
                return
            if now_s < asked.again_s:
                return
        # While one page is on its way into the log, the next one comes. Between two passes the
        # target needs to know how long that takes.
        if record.pass_start or not under_way:
            self._pull(move, record)

    def _pull(self, move: Move, record: Import) -> None:
        """Ask for the page behind the record."""
        epoch, shard = move.epoch, self._shard
        leader = shard.host.leader_of(move.src)
        freeze = not record.pass_start and may_freeze(record, self._proposals.commit_s)
        if not leader:
            self.waits[epoch] = f"group {move.src} has no leader that can be reached"
        elif not record.frozen and (why := self._lack_of_space):
            self.waits[epoch] = why
        elif self._takes_rows(epoch) and (freeze or self._allowed(record, epoch)):
            size_bytes = record.last_bytes if freeze else limits.MOVE_PAGE_BYTES
            urgent = freeze or record.frozen  # nobody serves the buckets meanwhile
            if not urgent and self._asked_bytes + size_bytes > MOVE_ASKED_BYTES:
                return  # older moves come first
            pull = Pull(
                epoch,
                move.src,
                move.dst,
                shard.raft.term,
                record.chunks + 1,
                record.copied,
                record.upto,
                record.pass_start,
                record.cursor,
                record.index,
                freeze,
                shard.loads.total,
            )
            again_s = shard.turn.now_s + limits.MOVE_ASK_AGAIN_S
            self._asked[epoch] = _Asked(pull, leader, again_s, size_bytes)
            self._send(leader, pull)

    @property
    def _lack_of_space(self) -> str:
        """Why the remaining disk space is for the writes of clients, "" if there is enough."""
        shard = self._shard
        return shard.host.disk_space.low or (shard.refusal.why if shard.refusal else "")

    @property
    def _asked_bytes(self) -> int:
        """The max size of the pages that are in flight or not proposed yet."""
        now_s = self._shard.turn.now_s
        return sum(
            it.size_bytes
            for it in self._asked.values()
            if it.page is not None or now_s < it.again_s
        )

    def _allowed(self, record: Import, epoch: int) -> bool:
        """Whether the rate limit allows to pull more rows now.

        It holds for the first passes only: if clients write faster, the move would never end.
        """
        hurries = record.frozen or record.passes >= limits.MOVE_PASSES
        if hurries or self.rate is None or self.rate.allows(self._shard.turn.now_s):
            return True
        self.waits[epoch] = "as fast as the rate limit allows"
        return False

    def _takes_rows(self, epoch: int) -> bool:
        """Whether the group can take more rows now."""
        shard = self._shard
        if refusal := shard.refusal_of_all:
            self.waits[epoch] = refusal.decode()
            return False
        if shard.overlay_full:
            self.waits[epoch] = f"the store of node {shard.host.node_id} is behind"
            return False
        return self._proposals.possible

    def _propose(self, move: Move, record: Import, page: Page) -> None:
        """Propose a page as consecutive entries; the last ones make the group serve the buckets."""
        head = page.head
        entries = []
        try:
            for chunk in page.chunks:
                check_rows(chunk.commands, move.start, move.end)
                chunk_head = ChunkHead(
                    record.chunks + 1,
                    record.cursor,
                    chunk.until,
                    head.pass_start,
                    head.index,
                    head.flushed,
                    head.last and chunk is page.chunks[-1],
                    head.frozen,
                    chunk.rows,
                )
                following = after_chunk(record, chunk_head, len(chunk.commands))
                if following is None:
                    raise ProtocolError("page: it does not follow the last one")
                record = following
                entries.append((chunk_head, chunk.commands))
        except ProtocolError as error:
            self.waits[move.epoch] = f"group {move.src} has sent a wrong page"
            logger.warning("move %d from group %d: %s", move.epoch, move.src, error)
            return
        self._shard.pass_time(head.clock_ms)
        for chunk_head, commands in entries:
            batch = self._proposals.entry()
            batch.add(chunk_head.command(move.epoch))
            if commands:
                batch.append(commands)
            if chunk_head.last and record.frozen:
                batch.add([b"_ACTIVATE", b"%d" % move.epoch])
            self._proposals.propose(move.epoch, batch)
        self._ahead[move.epoch] = record
