"""The write batch: a buffer of encoded commands that become one log entry.

The parsers of all connections copy fast-path writes into their group's batch, through `room`. The
leader calls `take` to get the entry's payload. So an entry needs one Python object, however many
commands it has. Transactions, scripts and the relay collect their commands in such batches too.

The twin `eraft._pure.client.write_batch` documents the interface.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from libc.math cimport INFINITY
from libc.stdint cimport uint64_t
from libc.string cimport memcpy

from eraft._core.wire.checksum_h cimport eraft_checksum_init
from eraft._core.wire.resp_h cimport eraft_bulk_bytes, eraft_write_bulk, eraft_write_length
from eraft._core.kv.row_codec cimport new_key
from eraft._shared.pending_replies cimport PendingReply

from eraft import limits
from eraft.errors import Overloaded

cdef enum:
    TIMESTAMP_BYTES = 8
    # A buffer up to this size is kept for the next entry.
    CACHED_BYTES = 65536

eraft_checksum_init()

cdef Py_ssize_t _max_bytes = limits.ENTRY_SIZE_BYTES - TIMESTAMP_BYTES


cdef Py_ssize_t _command_bytes(list args) except -1:
    """Return the size of a command in canonical form; TypeError if an argument is not bytes."""
    # An array's head is as long as a bulk string without its body and the CR LF after it.
    cdef size_t size = eraft_bulk_bytes(<size_t>len(args)) - <size_t>len(args) - 2
    for arg in args:
        size += eraft_bulk_bytes(<size_t>len(<bytes?>arg))
    return <Py_ssize_t>size


cdef inline void _to_upper(unsigned char *text, Py_ssize_t size) noexcept:
    cdef Py_ssize_t i
    for i in range(size):
        if c"a" <= text[i] <= c"z":
            text[i] -= 32


cdef bytes row_key(WriteBatch batch, int bucket, const unsigned char *key, Py_ssize_t size):
    """Return the key of the DATA row of a client's key in the write batch's group."""
    return new_key(batch.prefix, bucket, key, size)


cdef class WriteBatch:
    def __cinit__(self, bytes prefix not None, Py_ssize_t limit_bytes, on_waiter=None):
        self.prefix = prefix
        self.waiters = []
        self.deadline_s = INFINITY
        self._limit_bytes = limit_bytes
        self._on_waiter = on_waiter
        self._armed = on_waiter is not None

    def __dealloc__(self):
        PyMem_Free(self._data)

    @property
    def full(self):
        return self.is_full()

    @property
    def commands(self):
        return PyBytes_FromStringAndSize(<const char *>self._data, self.size_bytes)

    cdef bint is_full(self) noexcept:
        return self.size_bytes + self._charged_bytes >= self._limit_bytes

    cpdef charge(self, Py_ssize_t size_bytes):
        self._charged_bytes += size_bytes

    cdef const unsigned char *data(self) noexcept:
        """Return a pointer to the commands, which is valid until the batch changes."""
        return self._data

    cdef unsigned char *room(self, Py_ssize_t size_bytes) except NULL:
        """Make room for one more command, and return where the caller has to write it."""
        cdef Py_ssize_t start = self.size_bytes
        cdef Py_ssize_t needed = start + size_bytes
        cdef unsigned char *grown
        if size_bytes > _max_bytes - start:
            raise Overloaded(
                f"a command of {size_bytes} bytes does not fit an entry of"
                f" at most {_max_bytes + TIMESTAMP_BYTES} that has {start}"
            )
        if needed > self._capacity:
            grown = <unsigned char *>PyMem_Realloc(self._data, <size_t>(needed + (needed >> 1)))
            if grown == NULL:
                raise MemoryError
            self._data = grown
            self._capacity = needed + (needed >> 1)
        self.size_bytes = needed
        self.count += 1
        return self._data + start

    def append(self, bytes command not None):
        memcpy(
            self.room(PyBytes_GET_SIZE(command)), PyBytes_AS_STRING(command),
            <size_t>PyBytes_GET_SIZE(command),
        )

    cpdef add(self, args):
        cdef list parts = args if type(args) is list else list(args)
        cdef unsigned char *pos
        cdef bint is_name = True
        if not parts:
            raise ValueError("a command has at least a name")
        pos = self.room(_command_bytes(parts))
        pos = eraft_write_length(pos, b"*", <size_t>len(parts))
        for part in parts:
            pos = eraft_write_bulk(
                pos, PyBytes_AS_STRING(part), <size_t>PyBytes_GET_SIZE(part)
            )
            if is_name:
                _to_upper(pos - 2 - PyBytes_GET_SIZE(part), PyBytes_GET_SIZE(part))
                is_name = False

    cpdef int enqueue(self, waiter) except -1:
        cdef double deadline_s
        # `_on_waiter` is called only once, until `rearm` allows the next call.
        if self._armed and (self.size_bytes >= self._wake_bytes or self.is_full()):
            self._armed = False
            self._on_waiter()
        self.waiters.append(waiter)
        deadline_s = (
            (<PendingReply>waiter).deadline_s if isinstance(waiter, PendingReply)
            else waiter.deadline_s
        )
        if deadline_s < self.deadline_s:
            self.deadline_s = deadline_s
        return 0

    cpdef rearm(self, Py_ssize_t size_bytes):
        self._armed = self._on_waiter is not None
        self._wake_bytes = size_bytes

    cpdef list take_waiters(self):
        cdef list waiters = self.waiters
        self.waiters = []
        self.deadline_s = INFINITY
        self.rearm(0)
        return waiters

    cpdef bytes take(self, uint64_t ts_ms):
        cdef bytes payload = PyBytes_FromStringAndSize(NULL, TIMESTAMP_BYTES + self.size_bytes)
        cdef char *pos = PyBytes_AS_STRING(payload)
        memcpy(pos, &ts_ms, TIMESTAMP_BYTES)
        if self.size_bytes:
            memcpy(pos + TIMESTAMP_BYTES, self._data, <size_t>self.size_bytes)
        self.clear()
        return payload

    cpdef clear(self):
        self.size_bytes = 0
        self._charged_bytes = 0
        self.count = 0
        if self._capacity > CACHED_BYTES:
            PyMem_Free(self._data)
            self._data = NULL
            self._capacity = 0
