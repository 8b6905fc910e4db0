"""The parser of one connection's commands; see resp.pyx."""

from libc.stdint cimport int64_t

from eraft._core.client.fast_commands cimport Call, CommandTable as CTable, FastCommand
from eraft._core.client.write_batch cimport WriteBatch as CBatch
from eraft._core.client.request_scanner cimport Measure
from eraft._shared.pending_replies cimport Calls, Queue

cdef enum:
    _NEED_DATA = 0
    _COMMAND = 1
    _READS_FIRST = 2
    _BATCH_FULL = 3
    _BROKEN = 4
    _WRITES = 5
    _READS = 6
    _ERROR = 7
    _MOVED = 8
    _ANSWERED = 9
    _MIXED = 10
    _OVERSIZED = 11
    _RELAYED_WRITES = 256
    _RELAYED_READS = 257
    _DIRECT_READ = 512

cdef class Parser:
    cdef public bint fast
    cdef public bint admits_multi, admits_tokens
    cdef public bint discards
    cdef readonly int stopped
    cdef public CTable table
    cdef public dict redirects
    cdef public dict calls
    cdef readonly bytes last_fast_command
    cdef public CBatch queue
    cdef public int queue_bucket
    cdef public bytes tag
    cdef public bytes watched
    cdef public tuple relayed
    cdef public Queue replies
    cdef public int64_t reserved_bytes
    cdef readonly Py_ssize_t inspections
    cdef public object log_message
    # The command that was given to `remember`, and its encoding, to compare with the input.
    cdef list _repeated
    cdef bytes _repeated_bytes
    cdef list _batches
    cdef Py_buffer _admit_view
    cdef const unsigned char *_admit
    # The bytes that are not parsed yet.
    cdef unsigned char *_buffer
    cdef Py_ssize_t _start
    cdef Py_ssize_t _end
    cdef Py_ssize_t _capacity
    # The first command in these bytes.
    cdef Measure _measure
    # The `Oversized` command that is being discarded, or None.
    cdef object _oversized
    # The items that this call of `parse` will return. Consecutive commands with the same target
    # form a run, which shares one item. `_run` is that target, and the fields between are the
    # item's lists.
    cdef list _items
    cdef list _names
    cdef dict _rides
    cdef list _row_keys
    cdef list _replies
    cdef int64_t _run
    cdef bint _reads_first
    # `replies.writing` and `replies.riding`, updated for the commands of this call.
    cdef Py_ssize_t _writing
    cdef Py_ssize_t _riding
    # The last commands, which had the same name and are not in `calls` yet.
    cdef const FastCommand *_called
    cdef Py_ssize_t _call_count
    cdef Py_ssize_t _extended_count

    cdef list take(self, const unsigned char *data, Py_ssize_t size, bint reads_pending)
    cpdef list parse(self, bint reads_pending)
    cdef Py_ssize_t buffered(self) noexcept
    cdef int keep(self, const unsigned char *data, Py_ssize_t size) except -1
    cdef int _resize(self, Py_ssize_t capacity) except -1
    cdef int _trim(self) except -1
    cdef Py_ssize_t _parse(
        self, const unsigned char *data, Py_ssize_t size, bint reads_pending, list items
    ) except -1
    cdef Py_ssize_t _give_up(self, Measure measure, const unsigned char *data) except -1
    cdef Py_ssize_t _discard(self, bytes data) except -1
    cdef int _array(
        self, Measure measure, const unsigned char *data, Py_ssize_t size
    ) except -1
    cdef int _multi(
        self, Measure measure, const unsigned char *data, Py_ssize_t size
    ) except -1
    cdef int _emit(self, list args) except -1
    cdef int _fast(self, Measure measure, const unsigned char *data, Py_ssize_t size) except -1
    cdef int _inspect(self, Measure measure, const unsigned char *data) except -1
    cdef int _admit_call(
        self, const Call *call, Measure measure, const unsigned char *data, Py_ssize_t size
    ) except -1
    cdef int _relay(
        self, const Call *call, Measure measure, const unsigned char *data, Py_ssize_t size
    ) except -1
    cdef int _read_directly(
        self, const Call *call, Measure measure, const unsigned char *data
    ) except -1
    cdef int _count(self, const Call *call) except -1
    cdef bint _queues(self, int bucket) noexcept
    cdef int _count_calls(self) except -1
    cdef Calls _calls_of(self, bytes name)
    cdef int _write(
        self, const Call *call, Py_ssize_t k, CBatch batch, int bucket, Measure measure,
        const unsigned char *data,
    ) except -1
    cdef void _reserve(self, CBatch batch, Py_ssize_t values) noexcept
    cdef void _may_append(self, Py_ssize_t size_bytes) noexcept
    cdef bint _waits(self, Py_ssize_t k, CBatch batch) noexcept
    cdef bint _may_ride(
        self, const Call *call, Py_ssize_t k, CBatch batch, int bucket, Measure measure,
        const unsigned char *data,
    ) except -1
    cdef bint _joins_write(self, Py_ssize_t k, const unsigned char *data, Py_ssize_t size) except -1
    cdef bint _finds_write(self, Py_ssize_t k, const unsigned char *data, Py_ssize_t size) except -1
    cdef int _ride(
        self, const Call *call, Py_ssize_t k, CBatch batch, Measure measure,
        const unsigned char *data,
    ) except -1
    cdef int _written(self, Py_ssize_t k, object name) except -1
    cdef int _end_run(self) except -1
    cdef int _read(
        self, const Call *call, Py_ssize_t k, CBatch batch, int bucket, Measure measure,
        const unsigned char *data,
    ) except -1
    cdef int _redirect(self, const FastCommand *command, int bucket) except -1
    cdef int _line(self, Measure measure, const unsigned char *data) except -1
    cdef int _fail(self, bytes what, object told=*) except -1
