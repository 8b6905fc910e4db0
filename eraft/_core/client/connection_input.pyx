# cython: nonecheck=True
"""Connection input: the fast path from a client's bytes to the groups that serve its commands.

`sockets` calls `ConnectionInput.take` with a pointer into the receive buffer, so the input needs no
Python object. `take` runs the parser, and opens pending replies for the commands that it admits.
Later a replica calls `serve`, which answers the small reads whose read index is confirmed.

The twin `eraft._pure.client.connection_input` documents the interface.
"""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport int64_t

from eraft import limits
from eraft._shared.base_classes cimport Budget, MemoryBase, ReadsBase, SessionBase, TurnBase
from eraft._core.client.fast_reads cimport count_replies, encode
from eraft._core.client.write_batch cimport WriteBatch
from eraft._core.client.resp cimport (
    _ANSWERED, _COMMAND, _DIRECT_READ, _MIXED, _MOVED, _OVERSIZED, _READS, _RELAYED_WRITES, _WRITES,
    Parser,
)
from eraft._shared.pending_replies cimport Counts, Queue, PendingReply
from eraft._core.client.row_finder cimport RowFinder
from eraft._core.kv.handler_table cimport MAX_ARGS, Command, find_command, read_args
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk, bulk_of
from eraft._core.wire.reply cimport encode as encode_replies

from eraft._core.kv.key_cursor import SlowPath
from eraft.fast_syntax import CALL_OFFSET, ReplyShape
from eraft.types import BUCKETS

cdef Py_ssize_t _inspection_bytes = limits.INSPECTION_WORK_BYTES
cdef int64_t _call = ReplyShape.CALL
cdef Py_ssize_t _call_offset = CALL_OFFSET
cdef bytes _served = b"\1" * BUCKETS  # all buckets: `serve` has checked the ownership already
cdef Py_ssize_t _work_per_byte = limits.REQUEST_WORK_PER_BYTE
cdef int64_t _max_reserved_bytes = limits.RESERVED_REPLY_BYTES


cdef class Callbacks:
    def __init__(
        self, *, on_command, on_oversized, on_protocol_error, on_redirected, on_queued,
        buffer_input, count_unanswered, parse_input, wait_for_turn, resume_later,
    ):
        self.on_command = on_command
        self.on_oversized = on_oversized
        self.on_protocol_error = on_protocol_error
        self.on_redirected = on_redirected
        self.on_queued = on_queued
        self.buffer_input = buffer_input
        self.count_unanswered = count_unanswered
        self.parse_input = parse_input
        self.wait_for_turn = wait_for_turn
        self.resume_later = resume_later


cdef class PendingRead(PendingReply):
    def __init__(
        self, ConnectionInput client not None, list keys not None, int64_t shape, int64_t ownership,
        double deadline_s,
    ):
        self._begin_read(client, keys, shape, ownership, deadline_s)

    cdef int _begin_read(
        self, ConnectionInput client, list keys, int64_t shape, int64_t ownership, double deadline_s
    ) except -1:
        self._begin(
            client.replies, count_replies(shape, len(keys)), client.session.protocol, deadline_s,
            False, b"",
        )
        self.client = client
        self.keys = keys
        self.shape = shape
        self.ownership = ownership
        return 0


cdef class ConnectionInput:
    def __init__(
        self, Parser parser not None, Queue replies not None, batches, SessionBase session not None,
        TurnBase turn not None, MemoryBase memory not None, Counts counts not None,
        type read_type not None, Callbacks callbacks not None,
    ):
        self.parser = parser
        self.replies = replies
        self.session = session
        self.memory = memory
        self.counts = counts
        self.reads_large = True
        self.postponed = {}
        self._batches = batches.by_number
        self._shards = batches.shards
        self._turn = turn
        self._read_type = read_type
        self._callbacks = callbacks

    def receive(self, data):
        cdef Py_buffer view
        PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
        try:
            self.take(<const unsigned char *>view.buf, view.len)
        finally:
            PyBuffer_Release(&view)

    cdef int take(self, const unsigned char *data, Py_ssize_t size) except -1:
        """Do the work of `receive`. `data` has to stay valid only during the call."""
        cdef Budget budget = self._turn.answer_budget
        cdef list items
        self.counts.input_bytes += size
        if self.closed:
            return 0
        self.session.active_s = self._turn.now_s
        if self.output_full or self.blocked or self.query_buffer is not None:
            self._callbacks.buffer_input(self, PyBytes_FromStringAndSize(<const char *>data, size))
            return 0
        if self.reads:
            self._callbacks.count_unanswered(self, size)
        if self.awaits is not None:
            self.parser.keep(data, size)
            return 0
        if budget.left_bytes <= 0:
            self.parser.keep(data, size)
            self._callbacks.wait_for_turn(self)
            return 0
        # The parser reserves room for the values in replies, until all commands are answered.
        if len(self.replies) == 0:
            self.parser.reserved_bytes = 0
        # Use up that room, so that commands that return values take the slow path.
        if self.memory.scarce:
            self.parser.reserved_bytes += _max_reserved_bytes
        items = self.parser.take(data, size, self.reads > 0)
        budget.left_bytes -= size * _work_per_byte if items else size
        budget.left_bytes -= self.parser.inspections * _inspection_bytes
        if items:
            self.admit(items)
        # A connection that has lost its socket has no parser any more.
        if self.parser is not None and self.parser.stopped and self.parser.buffered():
            self._callbacks.parse_input(self)
        return 0

    cpdef int admit(self, list items) except -1:
        cdef int kind
        cdef Py_ssize_t number
        cdef list names
        cdef dict rides
        cdef bytes prefix = b""
        cdef tuple item
        cdef WriteBatch batch
        cdef PendingReply pending
        # `Parser.parse` in `eraft._pure.client.resp` lists the kinds of items and their fields.
        for item in items:
            kind = item[0]
            # A negative number of a write batch stands for the open transaction.
            if kind == _WRITES and <Py_ssize_t>item[1] < 0:
                self._callbacks.on_queued(self, item[2])
            elif kind == _WRITES or kind == _MIXED:
                number = item[1]
                if number < _RELAYED_WRITES:
                    batch = self._batches[number]
                else:
                    batch = self.parser.relayed[number - _RELAYED_WRITES]
                if kind == _MIXED:
                    names, rides = <tuple>item[2]
                else:
                    names = item[2]
                    rides = None
                deadline_s = self._turn.now_s + self._turn.answer_s
                pending = self.replies.open_logged(
                    number, names, rides, self.session.protocol, deadline_s
                )
                pending.prefix, prefix = prefix, b""
                batch.enqueue(pending)
            elif kind == _READS:
                self._read_keys(item[1], item[2])
            elif kind == _ANSWERED:
                # These replies to MULTI and the queued commands leave in one send with the reply
                # to EXEC, which is the next item.
                prefix = item[1]
                if item[2]:
                    self.session.watched = None
            elif kind == _MOVED:
                self._callbacks.on_redirected(self, item[1])
            elif kind == _COMMAND:
                self._callbacks.on_command(self, item[1])
            elif kind == _OVERSIZED:
                self._callbacks.on_oversized(self, item[1], item[2])
            else:
                self._callbacks.on_protocol_error(self, item[1], item[2])
        return 0

    cdef int _read_keys(self, int64_t subject, list keys) except -1:
        """Queue a read of row keys at a group. `subject` is `group's number | shape << 8`."""
        cdef object shard = self._shards[subject & 0xFF]
        cdef ReadsBase reads = shard.reads
        cdef PendingRead pending = PendingRead.__new__(self._read_type)
        pending._begin_read(
            self, keys, subject >> 8, reads.ownership.version,
            self._turn.now_s + self._turn.answer_s,
        )
        pending.after_writes = self.begin_read()
        self.replies._pending.append(pending)
        # In standalone mode this read has skipped the relay, so relayed commands wait for it.
        if self.parser.tag:
            self.replies.writing = _DIRECT_READ
            self.replies._last_write = pending
        if pending.after_writes or reads.retired:
            shard.read(pending)
            return 0
        reads.collecting.append(pending)
        if len(reads.collecting) == 1:
            reads.on_first()
        return 0

    cpdef bint begin_read(self) except -1:
        cdef Py_ssize_t reads = self.reads
        # Any pending reply that is not for a read may be for a write. A read also waits for writes
        # if the unanswered read before it does.
        self._after_writes = len(self.replies) > reads or (self._after_writes and reads > 0)
        self.reads += 1
        return self._after_writes

    cpdef int on_read_done(self) except -1:
        self.reads -= 1
        if self.reads == 0:
            self.unanswered_bytes = 0
        if self.postponed or (self.awaits is not None and self.reads == 0):
            self._callbacks.resume_later(self)
        return 0


cdef class _Serving(RowFinder):
    """The state that the fast-path reads of one call of `serve` share."""

    cdef int64_t clock_ms
    cdef int64_t now_ms
    cdef Py_ssize_t piece_bytes
    cdef Py_ssize_t left_bytes
    # The cursor for compiled handlers, None until a read needs one.
    cdef Key key

    cdef bytes look_up(self, PendingRead pending):
        """Return the encoded replies to reads of whole rows; None or b"" for the slow path."""
        cdef list rows = self.find(pending.keys)
        if rows is None:
            return None
        return encode(
            rows, 0, len(rows), pending.shape, self.clock_ms, pending.now_ms or self.now_ms,
            pending.protocol, pending.client.counts,
        )

    cdef bytes call(self, PendingRead pending):
        """Run compiled handlers, and return their encoded replies; None for the slow path.

        Each of `pending.keys` is an encoded command here, behind the first bytes of a row key.
        """
        cdef Counts counts = pending.client.counts
        cdef Bulk[MAX_ARGS] args
        cdef const Command *command
        cdef Bulk call
        cdef int count = 0
        cdef list replies = []
        cdef Key key = self.key
        if key is None:
            if self.rows.store.read_times.slow:
                return None
            key = self.key = Key(self.rows, _served)
            key.begin(0, self.clock_ms)
            key.answers = True
            key.tag = b""
        key.now_ms = pending.now_ms or self.now_ms
        key.reply_bytes = self.large_bytes
        key.work_bytes = key.hits = key.misses = 0
        try:
            for encoded in pending.keys:
                call = bulk_of(<bytes?>encoded)
                command = NULL
                if call.size > _call_offset and read_args(
                    call.data + _call_offset, call.data + call.size, args, &count
                ):
                    command = find_command(args, count)
                key.work_bytes += self.command_bytes
                if command == NULL or key.work_bytes > self.piece_bytes:
                    return None
                key.move(&args[1])
                replies.append(command.function(key, args, count))
        except SlowPath:
            return None
        self.work_bytes = key.work_bytes
        counts.hits += key.hits
        counts.misses += key.misses
        return encode_replies(replies, 0, len(replies), pending.protocol)

    cdef bint answer(self, PendingRead pending) except -1:
        """Fill a pending read; return False if it has to take the slow path."""
        cdef ConnectionInput client = pending.client
        cdef Queue queue = pending.queue
        cdef bytes data
        if (
            self.left_bytes <= 0 or client.reads_large or client.output_full or client.memory.scarce
            or queue.size_bytes > self.piece_bytes or queue.first() is not pending
        ):
            return False
        data = self.call(pending) if pending.shape == _call else self.look_up(pending)
        if not data:
            return False
        self.left_bytes -= self.work_bytes
        PendingReply.fill(pending, data)
        client.on_read_done()
        return True


def serve(
    list reads not None, int64_t applied, int64_t ownership, rows,
    int64_t clock_ms, int64_t now_ms, Budget budget not None,
):
    cdef _Serving serving = _Serving.__new__(_Serving)
    cdef list others = []
    cdef PendingRead pending
    serving.open(rows)
    serving.clock_ms = clock_ms
    serving.now_ms = now_ms
    serving.piece_bytes = limits.REPLY_PIECE_BYTES
    serving.left_bytes = budget.left_bytes
    for read in reads:
        if not isinstance(read, PendingRead):
            others.append(read)
            continue
        pending = <PendingRead>read
        try:
            if (
                pending.barrier > applied or pending.ownership != ownership
                or not serving.answer(pending)
            ):
                others.append(read)
        except Exception as error:
            pending.queue.on_exception(error)
    budget.left_bytes = serving.left_bytes
    return others
