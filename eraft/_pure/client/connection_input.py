"""Connection input: parses a client's bytes, and admits fast-path commands to their groups.

All other commands, and all flow control, take the slow path through `Callbacks`.

Each connection calls `receive` with its input, and `admit` opens the pending replies for the
parser's items. A replica calls `serve` with the reads whose read index is confirmed.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence, Sized
from dataclasses import dataclass
from typing import Any, Generic, Literal, Protocol, Self, TypeVar

from eraft import limits
from eraft._pure.client import fast_reads
from eraft._pure.client.request_reader import Item
from eraft._pure.client.resp import (
    ANSWERED,
    COMMAND,
    DIRECT_READ,
    MIXED,
    MOVED,
    OVERSIZED,
    READS,
    RELAYED_WRITES,
    WRITES,
    Limit,
    Parser,
)
from eraft._pure.client.write_batch import WriteBatch
from eraft._pure.kv.key_index import KeyIndex
from eraft._pure.kv.row_cache import RowCache
from eraft._shared.base_classes import Budget, MemoryBase, ReadsBase, SessionBase, TurnBase
from eraft._shared.pending_replies import Counts, PendingReply, Queue
from eraft.fast_syntax import ReplyShape

__all__ = ["Callbacks", "ConnectionInput", "PendingRead", "serve"]


_C = TypeVar("_C", contravariant=True)  # noqa: PLC0105
_R = TypeVar("_R", bound="PendingRead", contravariant=True)  # noqa: PLC0105
_T = TypeVar("_T")


@dataclass(slots=True, frozen=True, kw_only=True)
class Callbacks(Generic[_C]):
    """The slow path, as functions of the connection. All connections share one instance."""

    on_command: Callable[[_C, list[bytes]], None]
    """Gets a command that the parser has not admitted."""
    on_oversized: Callable[[_C, bytes, Limit], None]
    """Gets the name of a command that the parser has discarded, and the limit that it exceeds."""
    on_protocol_error: Callable[[_C, bytes, bytes | Literal[0]], None]
    """Gets the error, and either 0 or the bytes that a client of another protocol gets instead."""
    on_redirected: Callable[[_C, list[bytes]], None]
    """Gets the replies to fast-path commands that other nodes serve."""
    on_queued: Callable[[_C, list[bytes]], None]
    """Gets the names of the commands that the parser has added to the transaction."""
    buffer_input: Callable[[_C, bytes], None]
    """Gets input that arrives while the client does not read, or behind such input."""
    count_unanswered: Callable[[_C, int], None]
    """Gets the size of input that arrives while reads are unanswered."""
    parse_input: Callable[[_C], None]
    """Called when the parser has stopped before the end of the input."""
    wait_for_turn: Callable[[_C], None]
    """Called when the work budget of the turn is spent."""
    resume_later: Callable[[_C], None]
    """Called when a read is answered that the connection waits for."""


class Replica(Protocol[_R]):
    """A replica that serves fast-path reads."""

    @property
    def reads(self) -> ReadsBase:
        """The queue of its reads."""

    def read(self, read: _R) -> None:
        """Serve a read, of the connection's `read_type`, on the slow path."""


class WriteBatches(Protocol[_R]):
    """The write batches and the replicas of this node, by the parser's numbers."""

    by_number: list[WriteBatch | None]

    @property
    def shards(self) -> Sequence[Replica[_R] | None]: ...


class Reader(Protocol):
    """The connection of a fast-path read; `ConnectionInput` describes the fields."""

    counts: Counts
    reads_large: bool
    output_full: bool

    @property
    def replies(self) -> Queue: ...

    @property
    def session(self) -> SessionBase: ...

    @property
    def memory(self) -> MemoryBase: ...

    def on_read_done(self) -> None:
        """Called when a read of this connection has been answered."""


class PendingRead(PendingReply):
    """The pending reply to fast-path reads of one group, which all have the same reply shape.

    `keys` are their row keys, and `ownership` is the version of the group's ownership under which
    they were admitted.
    """

    __slots__ = ("after_writes", "barrier", "client", "keys", "now_ms", "ownership", "shape")

    def __init__(
        self, client: Reader, keys: list[bytes], shape: int, ownership: int, deadline_s: float
    ) -> None:
        count = fast_reads.count_replies(shape, len(keys))
        super().__init__(client.replies, count, client.session.protocol, deadline_s)
        self.client = client
        self.keys = keys
        self.shape = shape
        self.ownership = ownership
        self.after_writes = False
        """Whether writes that the group has admitted before have to be applied first."""
        self.barrier = 0
        """The log index of the last write that has to be applied first."""
        self.now_ms = 0
        """The group's time at the first attempt, if the log's clock was behind it."""


class ConnectionInput:
    """The fast path of a client connection: the base of `Connection`, with its C fields."""

    def __init__(
        self,
        parser: Parser,
        replies: Queue,
        batches: WriteBatches[_R],
        session: SessionBase,
        turn: TurnBase,
        memory: MemoryBase,
        counts: Counts,
        read_type: type[_R],
        callbacks: Callbacks[Self],
    ) -> None:
        self.parser = parser
        self.replies = replies
        self.session = session
        self.memory = memory
        self.closed = False
        """Whether nothing more is taken from the client; replies may still be sent."""
        self.output_full = False
        """Whether the client does not read its replies. Its input is only buffered meanwhile."""
        self.blocked = False
        """Whether a blocking command waits. Input is still read and buffered, so that the node
        notices if the client disconnects."""
        self.awaits: object = None
        """The event that has to come before more is parsed, None if nothing."""
        self.query_buffer: object = None
        """Input that came while the client did not read its replies, None if nothing."""
        self.reads = 0
        """Number of reads that are not answered yet."""
        self.unanswered_bytes = 0
        """The approximate memory that the unanswered reads take."""
        self.reads_large = True  # until its first read has shown otherwise
        """Whether its last read was large."""
        self.postponed: Sized = {}
        """Reads that have to wait once more, by their pending reply."""
        self._after_writes = False
        """Whether the last read waits for earlier writes, itself or through the read before it."""
        self._batches = batches.by_number
        self._shards = batches.shards
        self._turn = turn
        self.counts = counts
        self._read_type = read_type
        self._callbacks: Callbacks[Self] = callbacks

    def receive(self: Self, data: bytes | bytearray | memoryview) -> None:
        """Take bytes from the client."""
        self.counts.input_bytes += len(data)
        if self.closed:
            return
        turn = self._turn
        self.session.active_s = turn.now_s
        if self.output_full or self.blocked or self.query_buffer is not None:
            self._callbacks.buffer_input(self, bytes(data))
            return
        if self.reads:
            self._callbacks.count_unanswered(self, len(data))
        if self.awaits is not None:
            self.parser.feed(data)
            return
        budget = turn.answer_budget
        if budget.left_bytes <= 0:
            self.parser.feed(data)
            self._callbacks.wait_for_turn(self)
            return
        if not len(self.replies):
            self.parser.reserved_bytes = 0
        # Use up the room for replies, so that commands that return values take the slow path.
        if self.memory.scarce:
            self.parser.reserved_bytes += limits.RESERVED_REPLY_BYTES
        items = self.parser.feed_and_parse(data, self.reads > 0)
        budget.left_bytes -= len(data) * (limits.REQUEST_WORK_PER_BYTE if items else 1)
        budget.left_bytes -= self.parser.inspections * limits.INSPECTION_WORK_BYTES
        self.admit(items)
        if self.parser.stopped and self.parser.buffered_bytes:
            self._callbacks.parse_input(self)

    def admit(self: Self, items: list[Item]) -> None:
        """Give fast-path commands their pending replies; pass all else to the slow path.

        `Parser.parse` lists the items, and what their `subject` and `detail` are.
        """
        prefix = b""
        for kind, subject, detail in items:
            # A negative number of a write batch stands for the open transaction.
            if kind == WRITES and subject < 0:
                self._callbacks.on_queued(self, detail)
            elif kind in (WRITES, MIXED):
                relayed = subject - RELAYED_WRITES
                batch = self._batches[subject] if relayed < 0 else self.parser.relayed[relayed]
                assert batch is not None, "the parser admits commands only where there is a batch"
                deadline_s = self._turn.now_s + self._turn.answer_s
                names, rides = detail if kind == MIXED else (detail, None)
                protocol = self.session.protocol
                pending = self.replies.open_logged(subject, names, rides, protocol, deadline_s)
                pending.prefix, prefix = prefix, b""
                batch.enqueue(pending)
            elif kind == READS:
                self._read_keys(subject, detail)
            elif kind == ANSWERED:
                # The client has sent EXEC already, so it does not wait for these replies. They
                # leave in one send with the reply to EXEC, which is the next item.
                prefix = subject
                if detail:
                    self.session.watched = None
            elif kind == MOVED:
                self._callbacks.on_redirected(self, subject)
            elif kind == COMMAND:
                self._callbacks.on_command(self, subject)
            elif kind == OVERSIZED:
                self._callbacks.on_oversized(self, subject, detail)
            else:
                self._callbacks.on_protocol_error(self, subject, detail)

    # Reads

    def _read_keys(self, subject: int, keys: list[bytes]) -> None:
        """Queue a read of row keys at a group. `subject` is `group's number | shape << 8`."""
        shard = self._shards[subject & 0xFF]
        assert shard is not None, "the parser admits commands only where there is a replica"
        reads = shard.reads
        assert reads.ownership is not None, "the groups of clients have one"
        deadline_s = self._turn.now_s + self._turn.answer_s
        pending = self._read_type(self, keys, subject >> 8, reads.ownership.version, deadline_s)
        pending.after_writes = self.begin_read()
        self.replies.add(pending)
        # In standalone mode this read has skipped the relay, so relayed commands wait for it.
        if self.parser.tag:
            self.replies.mark_last(DIRECT_READ, pending)
        if pending.after_writes or reads.retired:
            shard.read(pending)
            return
        reads.collecting.append(pending)
        if len(reads.collecting) == 1:  # later reads share the read index of the first
            reads.on_first()

    def begin_read(self) -> bool:
        """Count a read that gets the next pending reply.

        Return whether it waits for earlier writes, itself or through the reads before it.
        """
        reads = self.reads
        # Any pending reply that is not for a read may be for a write.
        self._after_writes = len(self.replies) > reads or (self._after_writes and reads > 0)
        self.reads += 1
        return self._after_writes

    def on_read_done(self: Self) -> None:
        """Called when a read of this connection has been answered."""
        self.reads -= 1
        if not self.reads:
            self.unanswered_bytes = 0
        if self.postponed or (self.awaits is not None and not self.reads):
            self._callbacks.resume_later(self)


class _Rows(Protocol):
    """The part of `ReplicaRows` that `serve` needs."""

    key_index: KeyIndex
    large_rows: set[bytes] | None
    store: Any

    @property
    def in_memory(self) -> tuple[Container[bytes], RowCache | Container[bytes]]: ...
    def get(self, key: bytes) -> bytes | None: ...


def serve(
    reads: list[_T],
    applied: int,
    ownership: int,
    rows: _Rows,
    clock_ms: int,
    now_ms: int,
    budget: Budget,
) -> list[_T]:
    """Serve the fast-path reads that are small and wait for nothing; return all others.

    A read is small if its rows have at most limits.LARGE_READ_BYTES together. A row that is not in
    memory is fetched only if it is known to be small, and the store is fast at present. The read
    must also be next in its connection's queue, and that connection must have room for replies.

    Args:
        reads: Reads whose read index is confirmed.
        applied: The index up to which the group's entries are applied.
        ownership: The version of the group's ownership.
        rows: The rows of the group.
        clock_ms: The time by the log's clock.
        now_ms: The present time of the group.
        budget: The work that the turn may still do for reads.
    """
    others: list[_T] = []
    for read in reads:
        if (
            not isinstance(read, PendingRead)
            or read.barrier > applied
            or read.ownership != ownership
        ):
            others.append(read)
            continue
        try:
            if budget.left_bytes <= 0 or not _answer(read, rows, clock_ms, now_ms, budget):
                others.append(read)
        except Exception as error:
            read.queue.on_exception(error)
    return others


def _answer(
    pending: PendingRead,
    replica_rows: _Rows,
    clock_ms: int,
    now_ms: int,
    budget: Budget,
) -> bool:
    """Answer fast-path reads; return False if they are large, or have to wait."""
    client = pending.client
    queue = pending.queue
    keys = pending.keys
    work_bytes = len(keys) * limits.COMMAND_WORK_BYTES
    if (
        pending.shape == ReplyShape.CALL  # only compiled code has handlers for them
        or work_bytes > limits.LARGE_READ_BYTES
        or client.reads_large
        or client.output_full
        or client.memory.scarce
        or queue.size_bytes > limits.REPLY_PIECE_BYTES
        or queue.head is not pending
    ):
        return False
    unwritten, cached = replica_rows.in_memory
    large = replica_rows.large_rows
    rows: list[bytes | None] = []
    for key in keys:
        if key in unwritten or key in cached:
            row = replica_rows.get(key)
        elif replica_rows.key_index.lacks(key):
            row = None
        elif large is None or key in large or replica_rows.store.read_times.slow:
            return False
        else:
            row = replica_rows.get(key)
        work_bytes += len(row or b"")
        if work_bytes > limits.LARGE_READ_BYTES:
            return False
        rows.append(row)
    now_ms = pending.now_ms or now_ms
    data = fast_reads.encode(
        rows, 0, len(rows), pending.shape, clock_ms, now_ms, pending.protocol, client.counts
    )
    # None means that the log's clock is behind, and b"" that the command's function is needed.
    if not data:
        return False
    budget.left_bytes -= work_bytes
    pending.fill(data)
    client.on_read_done()
    return True
