"""The target side of a move, at the leader of the group that receives the buckets.

The target drives the move. `next_step` derives each step from the config table and the group's
applied state. `Importer` logs `_IMPORT`, pulls pages of rows from the source, checks them, and logs
them as entries (see `move_frames.py`). When a pass has copied little, it asks the source to freeze
the buckets. With the last changes it logs `_ACTIVATE`, and then it reports the outcome to the
source and to the metaserver. `mover.py` calls the importer.

The *record* (`Import`) is the replicated progress of a move, from which a new leader resumes.

A *pass* is one walk over the rows: the first copies all of them, and each later one those that have
changed meanwhile. A `Run` is a range of buckets with one state, and with the epoch of their last
move. At the target, buckets are IMPORTING until they become OWNED, or GONE if the move is
cancelled.
"""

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

# The max total size of the pages that one group has requested, and not yet proposed.
MOVE_ASKED_BYTES = 8 * limits.MIB
# If an entry of the target takes longer than this to commit, a freeze would last long. So the
# source keeps serving, for up to limits.MOVE_PASSES passes.
MOVE_COMMIT_S = 0.1
_ROW_COMMANDS = {
    b"SET": 3,
    b"_PUT": 4,
    b"_DROP": 2,
    row_commands.RESTORE: row_commands.RESTORE_ARGS,
    idempotency.COPY: 3,
    batches.COPY: 3,
}
"""The commands that may copy a row, each with the number of its words. `_check_row` also accepts
the commands for the pages of collections and for tickets.
"""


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
    # If the buckets have this move's epoch, the group has logged its part in the move.
    if newest == move.epoch:
        state = runs[0].state
        if state == State.IMPORTING:
            return Step.CANCEL if move.cancelling else Step.COPY
        return Step.CANCELLED if state == State.GONE else Step.ACTIVATED
    # Wait if the group has not finished giving these buckets away in an earlier move. Wait too if
    # it knows a later move, because this node's config table is then outdated.
    held = (State.OWNED, State.EXPORTING, State.FROZEN)
    if newest > move.epoch or any(run.state in held for run in runs):
        return Step.WAIT
    return Step.CANCEL if move.cancelling else Step.IMPORT


def may_freeze(record: Import, commit_s: float) -> bool:
    """Whether the source is to stop serving before the next pass, as little is left to copy.

    If clients write so much that this is never the case, the limit doubles with each further pass.
    So every move ends, with nearly the shortest freeze that is possible.
    """
    # `late` counts the passes beyond the usual number. From then on, slow commits are no reason to
    # put off the freeze.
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
    """The expected max size of the page, 0 once the page is proposed."""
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
        """By epoch: when the source may be told the outcome again."""
        self.waits: dict[int, str] = {}
        """By epoch: why a move has to wait, for operators."""
        self.budget_bytes = 0
        """The work budget for further pages in this turn. Others wait for the next turn."""

    def on_page(self, node_id: int, page: Page) -> None:
        """Called with a page; only the answer to the last pull counts."""
        asked = self._asked.get(page.head.epoch)
        if asked is None or asked.page is not None:
            return
        pull = asked.pull
        head = page.head
        if (asked.node_id, pull.term, pull.number) != (node_id, head.term, head.number):
            return
        asked.page = page
        if self.rate is not None:
            self.rate.spend(sum(len(chunk.commands) for chunk in page.chunks))

    def advance(self, table: ConfigTable) -> None:
        """Take the next step of each move to the group that has one now."""
        gid = self._shard.gid
        ownership = self._shard.state_machine.ownership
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
        # If the table has closed a move that this group still imports, give that import up.
        for run in ownership.moving_runs:
            if run.state == State.IMPORTING and self._router.closed(run.epoch):
                self._proposals.command(b"_CANCEL", run.epoch, run.peer, run.start, run.end)
        # A group with the weight 0 is to leave the cluster. It reports when it has no buckets left.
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
        epoch = move.epoch
        now_s = self._shard.turn.now_s
        under_way = self._proposals.under_way(epoch)
        if under_way:
            record = self._ahead.get(epoch, record)
        asked = self._asked.get(epoch)
        # The last pull counts only if it asks for the very chunk that the record needs next.
        if asked is not None and asked.pull.number == record.chunks + 1:
            if asked.page is not None:
                if not under_way and self.budget_bytes > 0 and self._takes_rows(epoch):
                    page = asked.page
                    asked.page = None
                    asked.size_bytes = 0
                    self.budget_bytes -= page.work_bytes
                    self._propose(move, record, page)
                return
            if now_s < asked.again_s:
                return
        # Within a pass, the next page is pulled while the previous one is being committed. A new
        # pass waits for that commit, because `may_freeze` needs to know how long it took.
        if record.pass_start or not under_way:
            self._pull(move, record)

    def _pull(self, move: Move, record: Import) -> None:
        """Ask the source for the page that follows the progress in `record`."""
        epoch = move.epoch
        shard = self._shard
        leader = shard.host.leader_of(move.src)
        # `pass_start` is 0 between two passes, and only then can a freeze begin.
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
        """The reason why the move leaves the remaining disk space to clients, or "" if none."""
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
        """Propose a page as consecutive entries. The move's last one activates the buckets."""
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
        # The group's clock must not be behind the source's, or expired keys would come back.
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
