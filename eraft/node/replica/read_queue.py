"""Queue of linearizable reads that wait for their read index, and until it is applied.

`Replica.read` adds the reads. Each one passes these stages:

behind_writes  earlier writes still wait for an entry (only for a read with `after_writes`)
collecting     the read waits with others, so that one request for a read index serves them all
_asked         the Raft core has been asked for the read index
confirmed      the read index is known, but not applied yet
deferred       the turn had no work left for the read (`deferred_reads.py`)

A read's barrier is the index of the last write that it has to see. The read waits for that index
too, if it is above the read index.

A read's deadline is `Turn.answer_s` after its arrival, so the statistics compute its wait from that
deadline. A deferred read is *parked* while threads fetch its rows from the disk.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import inf
from typing import Protocol

from eraft import limits
from eraft._shared import base_classes
from eraft.errors import NotLeader
from eraft.node.replica.deferred_reads import DeferredReads, take_late
from eraft.node.replica.read_request import Read
from eraft.node.turn import LocalReplica, Turn
from eraft.raft import fast_path


class Reader(LocalReplica, Protocol):
    """The replica, which serves the reads; see `Replica` for the methods."""

    turn: Turn

    @property
    def leading(self) -> bool: ...
    def serve_reads(self, reads: list[Read]) -> None: ...
    def serve_read(self, read: Read) -> None: ...
    def serve_at_once(self, read: Read) -> bool: ...


class ReadQueue(base_classes.ReadsBase):
    """The pending reads of a replica, by stage. The base class has `collecting`."""

    def __init__(self, replica: Reader) -> None:
        super().__init__()
        self.behind_writes: list[Read] = []
        """Reads that wait until earlier writes are in an entry."""
        self.confirmed: deque[tuple[int, list[Read]]] = deque()
        """Reads with their read index, in the order of the indexes."""
        self.deferred = DeferredReads()
        self._small = self.deferred.small
        self._large = self.deferred.large
        self._replica = replica
        self._turn = replica.turn
        self._raft = replica.raft
        self._asked: dict[int, list[Read]] = {}
        """By read id: reads that have asked for their read index."""
        self._asked_s = 0.0
        """When the replica last asked for a read index."""
        self._leased_s = -inf
        """When a read was last tried under the lease."""

    def on_first(self) -> None:
        """Called with the first read for the next read index: serve it, or schedule the request."""
        if self._serve_leased():
            return
        turn = self._turn
        until_s = self._asked_s + limits.BATCH_LINGER_S
        if self._asked and turn.now_s < until_s:
            turn.linger(self._replica, until_s)
        else:
            turn.touch(self._replica)

    def _serve_leased(self) -> bool:
        """Serve the only collected read at once, if a lease allows; return whether it is served.

        Only one read is tried at each reading of the clock. Further reads that arrive at the same
        time are cheaper to serve together.
        """
        turn = self._turn
        if not fast_path.may_read(self._raft) or self._leased_s == turn.now_s:
            return False
        self._leased_s = turn.now_s
        if len(self.collecting) > 1 or not self._replica.serve_at_once(self.collecting[0]):
            return False
        turn.timings.reads.add(turn.now_s + turn.answer_s - self.collecting.pop(0).deadline_s)
        return True

    def ask(self, led: bool) -> None:
        """Request a read index, unless earlier reads still wait for theirs.

        A request costs the nodes as much as dozens of reads, so reads are batched until the
        previous read index is confirmed and served. The linger time limits that wait.

        `led` is whether the replica was the leader when it last handled the output of the Raft
        core.
        """
        if not self._asked:
            self._ask(led)
            return
        until_s = self._asked_s + limits.BATCH_LINGER_S
        if self._turn.now_s < until_s:
            self._turn.linger(self._replica, until_s)
        else:
            self._ask(led)
            self._raft.hurry_reads()

    def _ask(self, led: bool) -> None:
        """Ask for a read index. If the role has changed in this turn, reroute the reads instead."""
        reads, self.collecting = self.collecting, []
        if self._replica.leading == led:
            self._asked_s = self._turn.now_s
            try:
                self._asked[self._raft.read_index()] = reads
                return
            except NotLeader:
                pass
        self.reroute(reads)

    def on_read_index(self, read_id: int, index: int) -> None:
        """Called when the read index of this read id is confirmed.

        A read with a higher barrier is queued for that barrier at once. If it moved there only when
        its read index is applied, later reads of its client could get ahead of it, and see older
        values than it does.
        """
        reads = self._asked.pop(read_id)
        behind: dict[int, list[Read]] = {}
        for read in reads:
            if read.barrier > index:
                behind.setdefault(read.barrier, []).append(read)
        self.confirm(index, [it for it in reads if it.barrier <= index] if behind else reads)
        for barrier, later in behind.items():
            self.confirm(barrier, later)

    def confirm(self, index: int, reads: list[Read]) -> None:
        """Queue reads for when `index` is applied.

        The queue is kept sorted, because a barrier in it can be far above later read indexes.
        """
        confirmed = self.confirmed
        at = len(confirmed)
        while at and confirmed[at - 1][0] > index:
            at -= 1
        confirmed.insert(at, (index, reads))

    def _ask_next(self) -> None:
        """Request the next read index in the next turn, so that this turn's reads share it."""
        if self.collecting and not self._asked:
            self._turn.touch(self._replica)

    def is_ready(self) -> bool:
        """Return whether reads have their read index, and wait for applying or for the budget."""
        return bool(self.confirmed or self._small or self._large)

    def serve_applied(self, applied: int) -> None:
        """Serve the reads whose read index is applied, within the work budget."""
        confirmed = self.confirmed
        turn = self._turn
        while confirmed and confirmed[0][0] <= applied:
            reads = confirmed.popleft()[1]
            if reads:
                waited_s = turn.now_s + turn.answer_s - reads[0].deadline_s
                turn.timings.reads.add(waited_s, len(reads))
            self._replica.serve_reads(reads)
        # Clients answer these replies with new reads, which can then share the next read index.
        self._ask_next()
        if self._small or self._large:
            self._serve_deferred()

    def on_proposed(self, index: int) -> None:
        """Called when the writes that waited have become the entry at `index`."""
        for read in self.behind_writes:
            read.barrier = index
        self.collecting += self.behind_writes
        self.behind_writes.clear()

    def on_lost(self, read_id: int) -> None:
        """Called when the reads of this read id get no read index."""
        self.reroute(self._asked.pop(read_id))
        self._ask_next()

    def _serve_deferred(self) -> None:
        """Serve deferred reads until the work budget is spent."""
        deferred = self.deferred
        while deferred:
            _close_on_error(self._serve, deferred.pop())
            if self._turn.read_budget.spent:
                self._turn.touch(self._replica)
                return

    def serve(self, reads: list[Read]) -> None:
        """Serve reads whose read index and barrier are applied."""
        _each(reads, self._serve_in_turn)

    def _serve_in_turn(self, read: Read) -> None:
        """Serve a read now, or defer it: for the budget, or behind other reads.

        A client whose last read was large is always deferred, so that small reads come first.
        """
        deferred = self.deferred
        client = read.client
        if self._turn.read_budget.spent or client.reads_large or client in deferred:
            deferred.add(read)
        else:
            self._serve(read)

    def _serve(self, read: Read) -> None:
        if read.client.gone:
            return
        budget = self._turn.read_budget
        before_bytes = budget.left_bytes
        self._replica.serve_read(read)
        read.client.reads_large = before_bytes - budget.left_bytes > limits.LARGE_READ_BYTES

    def drop(self) -> None:
        """Let other replicas serve the reads that wait here."""
        self.reroute(self.collecting)
        self.on_refused()
        for _, reads in self.confirmed:
            self.reroute(reads)
        self.confirmed.clear()  # an index that was overwritten may never come
        self.reroute(self.deferred.take())

    def retire(self) -> None:
        """Let other replicas serve all reads, also those for which a read index was asked."""
        self.retired = True
        self.drop()
        for reads in self._asked.values():
            self.reroute(reads)

    def on_refused(self) -> None:
        """Called when the waiting writes are refused. The reads behind them are routed again."""
        self.reroute(self.behind_writes)

    def reroute(self, reads: list[Read]) -> None:
        """Let other replicas serve these reads, and empty the list."""
        lost = reads[:]
        reads.clear()
        _each(lost, lambda read: read.reroute())

    def expire_parked(self, deadline_s: float) -> None:
        """Expire the parked reads up to this deadline, as a prefetch may hang or be dropped."""
        _each(self.deferred.take_parked(deadline_s), lambda read: read.expire())

    def expire(self, now_s: float) -> None:
        """Answer reads whose deadline has passed, wherever they wait."""
        if self.deferred or self.deferred.parked:
            _each(self.deferred.take(now_s), lambda read: read.expire())
        if not (self.behind_writes or self._asked or self.confirmed):
            return
        waiting = [self.behind_writes, self.collecting, *self._asked.values()]
        waiting += [reads for _, reads in self.confirmed]
        for reads in waiting:
            if reads and reads[0].deadline_s <= now_s:
                _each(take_late(reads, now_s), lambda read: read.expire())


def _each(reads: list[Read], action: Callable[[Read], None]) -> None:
    """Do something with every read, also after an error in another one."""
    for read in reads:
        _close_on_error(action, read)


def _close_on_error(action: Callable[[Read], None], read: Read) -> None:
    try:
        action(read)
    except Exception as error:
        read.close_on_error(error)
