"""The RESP parser of a client's connection, which also admits the fast-path commands.

`connection_input` feeds it. The parser first measures a command (`request_scanner`), and then looks
it up (`fast_commands`). It copies a fast-path write straight into its group's write batch, and
reduces a fast-path read to its row keys. Only the other commands become lists of arguments, which
the node dispatches in Python.

Throughout, `k` is the number of a write batch, and methods that admit return an `Outcome`. The twin
`eraft._pure.client.resp` documents the interface, and the rules of riding and relayed reads.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.dict cimport PyDict_GetItemWithError
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.ref cimport PyObject
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcmp, memcpy, memmove

from eraft import limits
from eraft._core.client import inline_commands
from eraft._core.wire.checksum_h cimport eraft_checksum_init
from eraft._core.client.fast_commands cimport (
    Call, CommandTable as CTable, FastCommand, appends, inspect, may_be_large, may_be_logged,
    values_of,
)
from eraft._core.client.multi cimport Multi, append_tagged
from eraft._core.kv.row_codec cimport write_big_endian
from eraft._core.client.write_batch cimport WriteBatch as CBatch, row_key
from eraft._core.client.request_scanner cimport ARRAY, INCOMPLETE, LINE, FAST_ARGS, Measure
from eraft._shared.pending_replies cimport Calls
from eraft._core.client.fast_commands import CommandTable
from eraft._core.client.write_batch import WriteBatch
from eraft._core.wire.reply import (
    NO_ARRAY, OK, NamedPairs, Pairs, Reply, ReplyError, Set, Simple, Verbatim, double_text, encode,
    encode_command, encode_one,
)
from eraft._pure.client.fast_commands import MISSING_KEY_REPLIES
from eraft._pure.client.inline_commands import HTTP_REFUSAL, is_http
from eraft._pure.client.oversized import Limit, Oversized
from eraft.fast_syntax import CALL_OFFSET, ReplyShape
from eraft.types import BUCKETS

__all__ = [
    "NO_ARRAY", "OK", "CommandTable", "Limit", "NamedPairs", "Pairs", "Reply", "Set", "Simple",
    "Verbatim", "WriteBatch", "double_text", "encode", "encode_command", "encode_one",
]
"""Names of other modules that `resp` offers beside its own."""

cdef enum:
    # In place of the number of a write batch: the transaction of this connection.
    QUEUE = -1
    # In place of such a number: whichever batch a command is for.
    ANY_BATCH = 0
    # The state of a bucket that is served, and does not move.
    OWNED = 1
    LINE_LIMIT_MIN_BYTES = 64
    # A buffer with less unused space than this is not worth shrinking.
    SPARE_BYTES = 16384

cdef enum Outcome:
    # The command is consumed, and the parser can go on.
    ADMITTED
    # Not consumed: a command that has to wait, or a malformed line.
    HELD
    # The command takes the slow path: the caller gets its arguments.
    GENERAL

eraft_checksum_init()

NEED_DATA = _NEED_DATA
COMMAND = _COMMAND
READS_FIRST = _READS_FIRST
BATCH_FULL = _BATCH_FULL
BROKEN = _BROKEN
WRITES = _WRITES
READS = _READS
ERROR = _ERROR
MOVED = _MOVED
ANSWERED = _ANSWERED
MIXED = _MIXED
OVERSIZED = _OVERSIZED
RELAYED_WRITES = _RELAYED_WRITES
RELAYED_READS = _RELAYED_READS
DIRECT_READ = _DIRECT_READ

cdef Py_ssize_t _buckets = BUCKETS
cdef Py_ssize_t _cheap_bytes = limits.CHEAP_WRITE_BYTES
cdef Py_ssize_t _key_bytes = limits.KEY_SIZE_BYTES
cdef Py_ssize_t _relayed_bytes = limits.RELAY_COMMAND_BYTES
cdef Py_ssize_t _inspected_bytes = limits.RELAY_BATCH_BYTES // limits.RELAY_INSPECTIONS
cdef Py_ssize_t _max_inspections = limits.PARSED_INSPECTIONS
cdef Py_ssize_t _large_bytes = limits.CACHED_ROW_BYTES
cdef int64_t _max_reserved_bytes = limits.RESERVED_REPLY_BYTES
cdef int64_t _reserved_replies = limits.RESERVED_REPLY_BYTES // limits.CACHED_ROW_BYTES
cdef Py_ssize_t _reply_charge_bytes = limits.CACHED_ROW_BYTES // limits.COPIES_PER_BYTE
cdef Py_ssize_t _max_queued = limits.TRANSACTION_COMMANDS
# Scratch objects that all parsers share. Their content is used only within one command.
cdef Multi _command = Multi()
cdef Measure _following = Measure(0, 0, 0, LINE_LIMIT_MIN_BYTES)  # for looking ahead
cdef Measure _logged = Measure(0, 0, 0, LINE_LIMIT_MIN_BYTES)  # for an inspected command
cdef CBatch _tagged = CBatch(b"", 0)  # for a direct read with its tag
cdef Py_ssize_t _reads_before_write = limits.READS_BEFORE_WRITE
cdef dict _missing_key_replies = {int(shape): it for shape, it in MISSING_KEY_REPLIES.items()}
cdef int64_t _values = ReplyShape.VALUES
cdef int64_t _count = ReplyShape.COUNT
cdef int64_t _call = ReplyShape.CALL
cdef Py_ssize_t _call_offset = CALL_OFFSET


cdef bytes _as_call(
    const Call *call, CBatch batch, int bucket, Measure measure, const unsigned char *data
):
    """Encode a read of `ReplyShape.CALL` for a list of row keys: prefix, bucket, command."""
    cdef bytes made = PyBytes_FromStringAndSize(NULL, _call_offset + measure.size)
    cdef unsigned char *pos = <unsigned char *>PyBytes_AS_STRING(made)
    if len(batch.prefix) + 2 != _call_offset:
        raise ValueError(f"{batch.prefix!r} is not the prefix of DATA rows")
    memcpy(pos, PyBytes_AS_STRING(batch.prefix), <size_t>(_call_offset - 2))
    write_big_endian(pos + _call_offset - 2, <uint64_t>bucket, 2)
    measure.copy(data, call.command.name.data, pos + _call_offset)
    return made


@cython.no_gc_clear  # the collector would drop the view of `admit` without releasing it
cdef class Parser:
    def __cinit__(
        self, CTable table not None, bytearray admit not None, list batches not None,
        Py_ssize_t value_limit_bytes, Py_ssize_t command_limit_bytes, Py_ssize_t args_limit,
        Py_ssize_t inline_limit_bytes,
    ):
        if len(admit) != _buckets:
            raise ValueError(f"admit has {len(admit)} bytes, not one for each of {BUCKETS} buckets")
        if inline_limit_bytes < LINE_LIMIT_MIN_BYTES:
            raise ValueError(f"a line of {inline_limit_bytes} bytes holds no command")
        self.fast = self.admits_tokens = True
        self.stopped = _NEED_DATA
        self.table = table
        self.redirects = {}
        self.calls = {}
        self.last_fast_command = b""
        self.queue_bucket = -1
        self.tag = b""
        self.watched = b""
        self.relayed = ()
        self._repeated_bytes = b""
        self._batches = batches
        self._measure = Measure(
            value_limit_bytes, command_limit_bytes, args_limit, inline_limit_bytes
        )
        # `admit` cannot change its size (and address) as long as this view is held.
        PyObject_GetBuffer(admit, &self._admit_view, PyBUF_SIMPLE)
        self._admit = <const unsigned char *>self._admit_view.buf

    def __dealloc__(self):
        PyMem_Free(self._buffer)
        if self._admit != NULL:
            PyBuffer_Release(&self._admit_view)

    def limit(
        self, Py_ssize_t value_limit_bytes, Py_ssize_t command_limit_bytes, Py_ssize_t args_limit
    ):
        self._measure.limit(value_limit_bytes, command_limit_bytes, args_limit)

    def remember(self, list args):
        self._repeated_bytes = b"" if args is None else encode_command(args)
        self._repeated = args

    # Input

    @property
    def buffered_bytes(self):
        return self.buffered()

    cdef Py_ssize_t buffered(self) noexcept:
        return self._end - self._start

    def feed(self, data):
        cdef Py_buffer view
        PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
        try:
            self.keep(<const unsigned char *>view.buf, view.len)
        finally:
            PyBuffer_Release(&view)

    def feed_and_parse(self, data, bint reads_pending):
        cdef Py_buffer view
        PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
        try:
            return self.take(<const unsigned char *>view.buf, view.len, reads_pending)
        finally:
            PyBuffer_Release(&view)

    cdef list take(self, const unsigned char *data, Py_ssize_t size, bint reads_pending):
        """Do the work of `feed_and_parse`. `data` has to stay valid only during the call."""
        cdef list items
        cdef Py_ssize_t pos
        if self._end > self._start or self.stopped == _BROKEN:
            self.keep(data, size)
            return self.parse(reads_pending)
        items = []
        pos = self._parse(data, size, reads_pending, items)
        self.keep(data + pos, size - pos)
        return items

    cpdef list parse(self, bint reads_pending):
        cdef list items = []
        self.inspections = 0
        if self.stopped == _BROKEN or self._end - self._start < self._measure.needed:
            return items
        self._start += self._parse(
            self._buffer + self._start, self._end - self._start, reads_pending, items
        )
        self._trim()
        return items

    cdef int keep(self, const unsigned char *data, Py_ssize_t size) except -1:
        """Append to the buffer, which grows with the bytes that arrive, not the announced size."""
        cdef Py_ssize_t held = self._end - self._start
        if self.stopped == _BROKEN or size == 0:
            return 0
        if size > self._capacity - self._end:
            if held + size <= self._capacity and held <= self._start:
                memmove(self._buffer, self._buffer + self._start, <size_t>held)
            else:
                self._resize(held + size + ((held + size) >> 1 if held else 0))
            self._start = 0
            self._end = held
        memcpy(self._buffer + self._end, data, <size_t>size)
        self._end += size
        return 0

    cdef int _resize(self, Py_ssize_t capacity) except -1:
        """Move the held bytes to the front of a buffer of that size."""
        cdef Py_ssize_t held = self._end - self._start
        cdef unsigned char *buffer
        if self._start:
            memmove(self._buffer, self._buffer + self._start, <size_t>held)
            self._start = 0
            self._end = held
        buffer = <unsigned char *>PyMem_Realloc(self._buffer, <size_t>capacity)
        if buffer == NULL:
            raise MemoryError
        self._buffer = buffer
        self._capacity = capacity
        return 0

    cdef int _trim(self) except -1:
        """Free the buffer if it is no longer needed; shrink it if much of it is unused."""
        cdef Py_ssize_t held = self._end - self._start
        if held == 0 or self.stopped == _BROKEN:
            PyMem_Free(self._buffer)
            self._buffer = NULL
            self._start = self._end = self._capacity = 0
        elif self._capacity > 2 * held + SPARE_BYTES:
            self._resize(held)
        return 0

    # Commands

    cdef Py_ssize_t _parse(
        self, const unsigned char *data, Py_ssize_t size, bint reads_pending, list items
    ) except -1:
        """Append the items; return how many bytes of `data` are consumed."""
        cdef Measure measure = self._measure
        cdef Py_ssize_t pos = 0
        cdef int measured, outcome
        self._items = items
        self._reads_first = reads_pending
        self.inspections = 0
        if self.replies is not None:
            self._writing = self.replies.writing
            self._riding = self.replies.riding
        self._called = NULL
        self.stopped = _NEED_DATA
        while pos < size:
            if self._oversized is not None:
                pos += self._discard((<const char *>data)[pos:size])
                break
            measured = measure.measure(data + pos, size - pos)
            if measured == INCOMPLETE:
                if measure.error is None:
                    break
                if measure.exceeded is None or not self.discards:
                    self._fail(measure.error)
                    break
                pos += self._give_up(measure, data + pos)
                continue
            outcome = ADMITTED
            if measured == ARRAY:
                outcome = self._array(measure, data + pos, size - pos)
            elif measured == LINE:
                outcome = self._line(measure, data + pos)
            if outcome == HELD:
                break
            pos += measure.size
            measure.clear()
            if outcome == GENERAL:
                self.stopped = _COMMAND
                break
        self._end_run()
        self._count_calls()
        self._items = None
        return pos

    cdef Py_ssize_t _give_up(self, Measure measure, const unsigned char *data) except -1:
        """Begin to discard an oversized command; return how many of its bytes are consumed."""
        cdef Py_ssize_t size = measure.size
        name = None
        if measure.complete_args:
            name = (<const char *>data + measure.offsets[0])[:measure.sizes[0]]
        self._oversized = Oversized(measure.exceeded, measure.args - measure.complete_args, name)
        measure.error = None
        measure.clear()
        return size

    cdef Py_ssize_t _discard(self, bytes data) except -1:
        """Skip the bytes of an oversized command. At its end, add an OVERSIZED item."""
        oversized = self._oversized
        cdef Py_ssize_t size = oversized.discard(data, 0)
        if oversized.is_malformed:
            self._fail(b"invalid bulk length")
        elif oversized.is_complete:
            self._end_run()
            self._count_calls()
            self._items.append((_OVERSIZED, oversized.name, oversized.limit))
            self.last_fast_command = b""
            self.stopped = _COMMAND
            self._oversized = None
        return size

    cdef int _array(
        self, Measure measure, const unsigned char *data, Py_ssize_t size
    ) except -1:
        cdef int outcome
        # A command given to `remember` yields that very list, which the caller recognizes by `is`.
        if measure.size == len(self._repeated_bytes) and not memcmp(
            data, PyBytes_AS_STRING(self._repeated_bytes), <size_t>measure.size
        ):
            return self._emit(self._repeated)
        outcome = self._fast(measure, data, size)
        if outcome == GENERAL and self.admits_multi and self.fast and self.queue is None:
            outcome = self._multi(measure, data, size)
        if outcome == GENERAL:
            outcome = self._emit(measure.arguments(data))
        return outcome

    cdef int _fast(self, Measure measure, const unsigned char *data, Py_ssize_t size) except -1:
        """Admit the command if it takes the fast path. `size` includes the input behind it."""
        cdef Call call
        if not self.fast or measure.args > FAST_ARGS:
            return GENERAL
        if self.table.find(measure, data, &call):
            return self._admit_call(&call, measure, data, size)
        return self._inspect(measure, data)

    cdef int _inspect(self, Measure measure, const unsigned char *data) except -1:
        """Admit a command that the table does not match, if its inspector can describe it."""
        cdef FastCommand fast
        cdef Call call
        cdef bytes encoded
        cdef list args
        if (
            self.queue is not None or self.inspections >= _max_inspections
            or measure.size > _large_bytes
        ):
            return GENERAL
        name = (<const char *>data + measure.offsets[0])[:measure.sizes[0]]
        inspector = self.table.inspectors.get(name.upper())
        if inspector is None:
            return GENERAL
        self.inspections += 1
        args = measure.arguments(data)
        command = inspect(inspector, args, &fast, &call)
        if command is None:
            return GENERAL
        # The inspector has chosen the name for the log, so encode and measure the command anew.
        args[0] = command.name
        encoded = encode_command(args)
        _logged.clear()
        _logged.limit(len(encoded), len(encoded), FAST_ARGS)
        _logged.measure(encoded, len(encoded))
        try:
            return self._admit_call(&call, _logged, encoded, len(encoded))
        finally:
            self._count_calls()  # `_called` must not outlive `fast`

    cdef int _admit_call(
        self, const Call *call, Measure measure, const unsigned char *data, Py_ssize_t size
    ) except -1:
        """Pass a fast-path command to the relay, to the open transaction, or to its group."""
        cdef int bucket, outcome
        cdef Py_ssize_t k
        cdef CBatch batch
        if self.tag:
            return self._relay(call, measure, data, size)
        bucket = self.table.bucket_of(call, measure, data)
        if bucket < 0:
            return GENERAL
        # The number is 0 if this node has no write batch for the bucket.
        k = self._admit[bucket]
        if self.queue is not None:
            if k == 0 or call.copies or not self._queues(bucket):
                return GENERAL
            outcome = self._write(call, QUEUE, self.queue, bucket, measure, data)
            if outcome == ADMITTED:
                self.queue_bucket = bucket
            return outcome
        if k == 0:
            return self._redirect(call.command, bucket)
        batch = self._batches[k] if k < len(self._batches) else None
        if batch is None:
            return GENERAL
        if not call.shape:
            outcome = self._write(call, k, batch, bucket, measure, data)
        elif self._may_ride(call, k, batch, bucket, measure, data) and self._joins_write(
            k, data + measure.size, size - measure.size
        ):
            outcome = self._ride(call, k, batch, measure, data)
        else:
            outcome = self._read(call, k, batch, bucket, measure, data)
        if outcome == ADMITTED:
            Parser._count(self, call)
        return outcome

    cdef int _count(self, const Call *call) except -1:
        """Count an admitted command. `_count_calls` later adds the count to `calls`."""
        if call.command != self._called:
            self._count_calls()
            self._called = call.command
        self._call_count += 1
        self._extended_count += call.extended
        return 0

    cdef int _relay(
        self, const Call *call, Measure measure, const unsigned char *data, Py_ssize_t size
    ) except -1:
        """Admit a fast-path command in standalone mode."""
        cdef CBatch batch = self.queue
        cdef Py_ssize_t k = QUEUE
        # In a command of at most this size, no key can become too long by its tag.
        if measure.size > _key_bytes or not self.table.allows(call, measure, data):
            return GENERAL
        if batch is None:
            k = _RELAYED_READS
            # A write has no reply shape. A read rides if the connection's unanswered commands are
            # in the batch of writes, or if there are none and a write follows in the input.
            if not call.shape or (may_be_logged(call) and (
                self._writing == _RELAYED_WRITES if self._writing
                else self._finds_write(ANY_BATCH, data + measure.size, size - measure.size)
            )):
                k = _RELAYED_WRITES
            elif (
                # A direct read ends the input. Inline and inspected commands, which have another
                # `Measure`, are always relayed.
                size == measure.size and measure is self._measure and may_be_logged(call)
                and not (self._writing or self._reads_first)
                and self._read_directly(call, measure, data) == ADMITTED
            ):
                return ADMITTED
            writes, reads = self.relayed
            batch = <CBatch?>(writes if k == _RELAYED_WRITES else reads)
            # Wait while the other batch of the relay, or a direct read, has unanswered commands.
            self._reads_first = self._writing != 0 and self._writing != k
            if self._waits(k, batch):
                return HELD
            batch._charged_bytes += (
                _inspected_bytes * max(values_of(call), 1) if call.is_inspected else _relayed_bytes
            )
            self._writing = k
            self._count(call)
        elif batch.is_full() or batch.count >= _max_queued:
            return GENERAL
        append_tagged(batch, self.tag, call, measure, data)
        self._written(k, <object>call.command.text)
        return ADMITTED

    cdef int _read_directly(
        self, const Call *call, Measure measure, const unsigned char *data
    ) except -1:
        """Admit a read as in cluster mode, if this node leads the database."""
        # In standalone mode, `queue_bucket` is the bucket of the connection's database.
        cdef int bucket = self.queue_bucket
        cdef Py_ssize_t k = self._admit[bucket] if 0 <= bucket < _buckets else 0
        cdef CBatch batch = self._batches[k] if 0 < k < len(self._batches) else None
        if batch is None:
            return GENERAL
        # The row key needs the tag, so `_read` gets a tagged copy of the command.
        _tagged.clear()
        append_tagged(_tagged, self.tag, call, measure, data)
        _following.clear()
        _following.limit(_tagged.size_bytes, _tagged.size_bytes, FAST_ARGS)
        _following.measure(_tagged.data(), _tagged.size_bytes)
        self._read(call, k, batch, bucket, _following, _tagged.data())
        self._count(call)
        return ADMITTED

    cdef int _multi(
        self, Measure measure, const unsigned char *data, Py_ssize_t size
    ) except -1:
        """Admit a whole transaction of fast-path commands, or an idempotent request."""
        cdef Multi command = _command
        cdef Calls calls
        cdef CBatch batch
        cdef Py_ssize_t k, size_bytes
        # MULTI is a single word, so a longer command can only qualify as ERAFT.ONCE.
        if measure.args > 1 and not self.admits_tokens:
            return GENERAL
        log_message = self.log_message if self.tag else None
        size = command.read(self.table, self.tag, measure, data, size, log_message)
        if size == 0:
            return GENERAL
        if self.tag:
            k, batch = _RELAYED_WRITES, <CBatch?>self.relayed[0]
            self._reads_first = self._writing != 0 and self._writing != k
        else:
            k = self._admit[command.bucket]
            batch = self._batches[k] if k < len(self._batches) else None
            if batch is None or not command.cheap(batch):
                return GENERAL
            if command.values and self.reserved_bytes >= _max_reserved_bytes:
                return GENERAL
        if self._waits(k, batch):
            return HELD
        size_bytes = batch.size_bytes
        command.write(batch, self.watched)
        if self.tag:
            batch._charged_bytes += _relayed_bytes * len(command.names)
        else:
            self._reserve(batch, command.values)
            if command.appends:
                self._may_append(batch.size_bytes - size_bytes)
        self._count_calls()
        for name in command.names:
            calls = self._calls_of(name)
            calls.admitted += 1
        if command.replies is not None:
            self._end_run()
            self._items.append((_ANSWERED, command.replies, 1 if self.watched else 0))
            self.watched = b""
        self._written(k, command.name)
        self._writing = k
        # `_parse` advances by this size, which has to cover the whole request.
        measure.size = size
        return ADMITTED

    cdef bint _queues(self, int bucket) noexcept:
        """Return whether the transaction takes one more command of this bucket."""
        return (
            (self.queue_bucket < 0 or self.queue_bucket == bucket)
            and self.queue.count < _max_queued
            and not self.queue.is_full()
        )

    cdef int _count_calls(self) except -1:
        """Add the last commands, which had the same name, to `calls`."""
        cdef Calls calls
        if self._called != NULL:
            calls = self._calls_of(<object>self._called.text)
            calls.admitted += self._call_count
            calls.extended += self._extended_count
        self._called = NULL
        self._call_count = self._extended_count = 0
        return 0

    cdef Calls _calls_of(self, bytes name):
        cdef PyObject *found = PyDict_GetItemWithError(self.calls, name)
        self.last_fast_command = name
        if found != NULL:
            return <Calls?>found
        return self.calls.setdefault(name, Calls())

    cdef int _emit(self, list args) except -1:
        """Add a COMMAND item for the slow path, unless it has to wait for riding reads."""
        if self._riding:
            self.stopped = _READS_FIRST
            return HELD
        self._end_run()
        self._count_calls()
        self.last_fast_command = b""
        self._items.append((_COMMAND, args, 0))
        return GENERAL

    cdef int _write(
        self, const Call *call, Py_ssize_t k, CBatch batch, int bucket, Measure measure,
        const unsigned char *data,
    ) except -1:
        """Append a fast-path write to its write batch, unless it is much work or has to wait."""
        cdef Py_ssize_t i
        # A queued command reserves nothing: EXEC admits the transaction as a whole.
        cdef Py_ssize_t values = 0 if k == QUEUE else values_of(call)
        if measure.size > _cheap_bytes:
            return GENERAL
        if (call.copies or values) and may_be_large(call, batch, bucket, measure, data):
            return GENERAL
        if values and self.reserved_bytes >= _max_reserved_bytes:
            return GENERAL
        if self._waits(k, batch):
            return HELD
        measure.copy(data, call.command.name.data, batch.room(measure.size))
        self._reserve(batch, values)
        if appends(call):
            self._may_append(measure.size)
        # Later commands have to know that these values may be large, before this write is applied.
        if measure.size > _large_bytes and batch.large_rows is not None:
            for i in range(call.keys):
                batch.large_rows.add(row_key(
                    batch, bucket, data + measure.offsets[call.key_at[i]],
                    measure.sizes[call.key_at[i]],
                ))
        self._written(k, <object>call.command.text)
        self._writing = k
        return ADMITTED

    cdef void _reserve(self, CBatch batch, Py_ssize_t values) noexcept:
        """Reserve room for so many small values in replies."""
        self.reserved_bytes += values * _large_bytes
        batch._charged_bytes += values * _reply_charge_bytes

    cdef void _may_append(self, Py_ssize_t size_bytes) noexcept:
        """Reserve room for a write that may grow a value: each later reply may return that."""
        self.reserved_bytes += size_bytes * _reserved_replies

    cdef bint _waits(self, Py_ssize_t k, CBatch batch) noexcept:
        """Return whether a write has to wait; if so, set `stopped` to the reason."""
        if self._reads_first or (self._riding and self._riding != k):
            self.stopped = _READS_FIRST
        elif batch.is_full():
            self.stopped = _BATCH_FULL
        return self.stopped != _NEED_DATA

    cdef bint _may_ride(
        self, const Call *call, Py_ssize_t k, CBatch batch, int bucket, Measure measure,
        const unsigned char *data,
    ) except -1:
        """Return whether the order and the reply of a read allow it to ride."""
        return (
            not self._reads_first and may_be_logged(call) and self.replies is not None
            and (not self._riding or self._riding == k)
            and self.reserved_bytes < _max_reserved_bytes
            and batch.bucket_states is not None and bucket < len(batch.bucket_states)
            and batch.bucket_states[bucket] == OWNED
            and not (values_of(call) and may_be_large(call, batch, bucket, measure, data))
        )

    cdef bint _joins_write(
        self, Py_ssize_t k, const unsigned char *data, Py_ssize_t size
    ) except -1:
        """Return whether a read has a write of batch k to ride with, before or behind it."""
        # Most pipelines of reads have no write at all, so their keys are not hashed twice.
        if (
            self._writing != k and self._finds_write(ANY_BATCH, data, size)
            and self._finds_write(k, data, size)
        ):
            self._writing = k
        return self._writing == k

    cdef bint _finds_write(
        self, Py_ssize_t k, const unsigned char *data, Py_ssize_t size
    ) except -1:
        """Return whether the input has reads that may ride and then a write, all for batch k."""
        cdef Measure measure = _following
        cdef Measure own = self._measure
        cdef const unsigned char *end = data + size
        cdef Call call
        cdef int bucket
        measure.limit(
            own._value_limit_bytes, own._command_limit_bytes, min(own._args_limit, FAST_ARGS)
        )
        for _ in range(_reads_before_write):
            measure.clear()
            if (
                data == end or data[0] != b"*" or measure.measure(data, end - data) != ARRAY
                or not self.table.find(measure, data, &call) or not may_be_logged(&call)
            ):
                break
            if k != ANY_BATCH:
                bucket = self.table.bucket_of(&call, measure, data)
                if bucket < 0 or self._admit[bucket] != k:
                    break
            if not call.shape:
                return True
            data += measure.size
        return False

    cdef int _ride(
        self, const Call *call, Py_ssize_t k, CBatch batch, Measure measure,
        const unsigned char *data,
    ) except -1:
        """Append a read to its write batch, unless that is full."""
        if self._waits(k, batch):
            return HELD
        measure.copy(data, call.command.name.data, batch.room(measure.size))
        self._reserve(batch, values_of(call))
        self._written(k, <object>call.command.text)
        # The first riding read turns the WRITES item of its run into a MIXED one.
        if self._rides is None:
            self._rides = {}
            self._items[len(self._items) - 1] = (_MIXED, k, (self._names, self._rides))
        self._rides[len(self._names) - 1] = _missing_key_replies[call.shape]
        self._riding = k
        return ADMITTED

    cdef int _written(self, Py_ssize_t k, object name) except -1:
        """Note in the items that a command with this name was appended to batch k."""
        if k != self._run:
            self._end_run()
            self._run = k
            self._names = []
            self._items.append((_WRITES, k, self._names))
        self._names.append(name)
        return 0

    cdef int _end_run(self) except -1:
        """End the current run, so that the next command gets a new item.

        A *run* is a series of consecutive commands that share one item, such as writes to the same
        batch. `_run` identifies it.
        """
        self._run = 0
        self._names = self._row_keys = self._replies = None
        self._rides = None
        return 0

    cdef int _read(
        self, const Call *call, Py_ssize_t k, CBatch batch, int bucket, Measure measure,
        const unsigned char *data,
    ) except -1:
        """Add the row keys of a fast-path read to the items."""
        cdef int64_t shape = _call if call.shape & 0xFF >= _call else call.shape
        cdef int64_t run = k + shape * 256  # the shape of a range can be negative
        cdef int i
        # A command such as MGET has one reply for all its keys, so it never joins a run.
        if run != self._run or call.shape == _values or call.shape == _count:
            self._end_run()
            self._run = run
            self._row_keys = []
            self._items.append((_READS, run, self._row_keys))
            self._reads_first = True
        if shape == _call:
            self._row_keys.append(_as_call(call, batch, bucket, measure, data))
            return ADMITTED
        for i in range(call.keys):
            self._row_keys.append(row_key(
                batch, bucket, data + measure.offsets[call.key_at[i]],
                measure.sizes[call.key_at[i]],
            ))
        return ADMITTED

    cdef int _redirect(self, const FastCommand *command, int bucket) except -1:
        """Answer a fast-path command that another node serves, if it is known which one."""
        cdef object reply = self.redirects.get(bucket) if self.redirects else None
        cdef Calls calls
        if reply is None:
            return GENERAL
        if self._replies is None:
            self._end_run()
            self._replies = []
            self._items.append((_MOVED, self._replies, 0))
        self._replies.append(reply)
        self._count_calls()
        calls = self._calls_of(<object>command.text)
        calls.redirected += 1
        return ADMITTED

    cdef int _line(self, Measure measure, const unsigned char *data) except -1:
        """Split an inline command, then admit it or pass it to the slow path."""
        cdef Py_ssize_t size = measure.size - 1
        cdef int outcome = GENERAL
        cdef bytes typed
        cdef list args
        if size > 0 and data[size - 1] == b"\r":
            size -= 1
        args = inline_commands.split(PyBytes_FromStringAndSize(<const char *>data, size))
        if args is None:
            self._fail(b"unbalanced quotes in request")
            return HELD
        if is_http(args):
            self._fail(b"this port speaks no HTTP", HTTP_REFUSAL)
            return HELD
        if not args:
            return ADMITTED
        if args == self._repeated:
            return self._emit(self._repeated)
        if len(args) <= FAST_ARGS:
            typed = b"*%d\r\n" % len(args)
            typed += b"".join([b"$%d\r\n%b\r\n" % (len(arg), arg) for arg in args])
            measure = Measure(len(typed), len(typed), FAST_ARGS, len(typed))
            measure.measure(<const unsigned char *>PyBytes_AS_STRING(typed), len(typed))
            outcome = self._fast(
                measure, <const unsigned char *>PyBytes_AS_STRING(typed), len(typed)
            )
        if outcome == GENERAL:
            outcome = self._emit(args)
        return outcome

    cdef int _fail(self, bytes what, object told=0) except -1:
        """Add an ERROR item, and stop for good. Unless `told` is 0, the client gets that."""
        self._end_run()
        self._items.append((_ERROR, ReplyError(b"ERR Protocol error: " + what), told))
        self.stopped = _BROKEN
        return 0
