"""The cursor of compiled handlers, which finds, reads, sets and deletes a key.

`Key` does the same as `eraft.shardkv.types.keyspace.Data`, with the rows, the index of keys, the
expiry index and the digest. It stands at one key at a time, and has the changes of a whole
run of commands.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport (
    PyBytes_AS_STRING, PyBytes_Check, PyBytes_FromStringAndSize, PyBytes_GET_SIZE,
)
from cpython.dict cimport PyDict_GetItemWithError
from cpython.ref cimport PyObject
from libc.stdint cimport uint64_t
from libc.string cimport memcpy

from eraft._core.wire.checksum_h cimport eraft_bucket, eraft_checksum_init
from eraft._core.kv.key_table_h cimport (
    eraft_keytable_expiry,
    eraft_keytable_has,
    eraft_keytable_prefetch,
    eraft_keytable_put,
    eraft_keytable_remove,
)
from eraft._core.kv.row_cache cimport cached_row
from eraft._core.kv.row_codec cimport check_row, digest_row, new_key, new_row
from eraft._core.kv.row_codec_h cimport ERAFT_ROW_HEADER_BYTES

from eraft import limits
from eraft.types import BUCKETS

cdef extern from * nogil:
    uint64_t __builtin_bswap64(uint64_t number)

cdef enum:
    EXPIRY_BYTES = 8
    OWNED = 1

eraft_checksum_init()

cdef int _buckets = BUCKETS
cdef Py_ssize_t _counted = limits.COUNTED_ROW_BYTES
cdef Py_ssize_t _large_row = limits.CACHED_ROW_BYTES
cdef uint64_t _index_step_ms = limits.EXPIRY_INDEX_MS


cdef inline uint64_t _stored_ms(uint64_t expiry_ms) noexcept:
    """Return the time of the expiry index entry for an expiry time, 0 for none."""
    return (expiry_ms + _index_step_ms - 1) // _index_step_ms * _index_step_ms


class SlowPath(Exception):
    """The declared function of a command has to execute it. Nothing has been changed."""


@cython.final
@cython.no_gc_clear  # the collector would drop the view of `served` without releasing it
cdef class Key:
    def __cinit__(self, rows, served):
        self._rows = rows
        self._prefix = rows.data_prefix
        self._expiry_prefix = rows.expiry_prefix
        self._unwritten, self._cached = rows.in_memory
        self._large = rows.large
        self._lazy_expiry_index = rows.late_expiries
        self._digest = rows.digest
        self.index = rows.key_index
        PyObject_GetBuffer(served, &self._served, PyBUF_SIMPLE)
        if self._served.len != BUCKETS:
            raise ValueError(f"served has {self._served.len} bytes, not one for each bucket")

    def __dealloc__(self):
        PyBuffer_Release(&self._served)

    cdef void begin(self, uint64_t version, uint64_t clock_ms) noexcept:
        """Begin an entry: its index is the version of the rows that it sets."""
        self._version = version
        self.clock_ms = clock_ms

    cdef int move(self, const Bulk *key) except -1:
        """Go to a client's key."""
        cdef int bucket = eraft_bucket(key.data, <size_t>key.size)
        self._row_key = new_key(self._prefix, bucket, key.data, key.size)
        return self._move(bucket)

    cdef int move_to_row(self, const Bulk *row_tail) except -1:
        """Go to the key whose row has this key, from the bucket on."""
        cdef Py_ssize_t prefix_size = PyBytes_GET_SIZE(self._prefix)
        cdef int bucket = row_tail.data[0] << 8 | row_tail.data[1]
        if bucket >= _buckets:
            raise SlowPath
        self._row_key = PyBytes_FromStringAndSize(NULL, prefix_size + row_tail.size)
        memcpy(
            PyBytes_AS_STRING(self._row_key), PyBytes_AS_STRING(self._prefix), <size_t>prefix_size
        )
        memcpy(
            PyBytes_AS_STRING(self._row_key) + prefix_size, row_tail.data, <size_t>row_tail.size
        )
        return self._move(bucket)

    cdef int _move(self, int bucket) except -1:
        self.owned = (<const unsigned char *>self._served.buf)[bucket] == OWNED
        self.expiry_ms = 0
        self._known = self.index.knows(self._row_key)
        self.index.pos(self._row_key, bucket, &self._pos)
        eraft_keytable_prefetch(self._pos.table, self._pos.number)
        return 0

    cdef int look(self) except -1:
        """Look up the expiry time, even if it has passed."""
        if not self._known:
            raise SlowPath
        self.expiry_ms = eraft_keytable_expiry(self._pos.table, self._pos.number)
        return 0

    cdef bint find(self) except -1:
        """Look up the expiry time, and return whether the key exists."""
        self.look()
        if self.expiry_ms == 0:
            return eraft_keytable_has(self._pos.table, self._pos.number)
        if self.expiry_ms <= self.clock_ms:
            self.expiry_ms = 0
            return False
        return True

    cdef int read(self) except -1:
        """Read the value of a key that exists."""
        cdef PyObject *found = PyDict_GetItemWithError(self._unwritten, self._row_key)
        cdef object row = (
            cached_row(self._cached, self._row_key, None) if found == NULL else <object>found
        )
        if row is None:
            if self._row_key in self._large:
                raise SlowPath
            row = self._rows.get(self._row_key)
            self.fetched = True
            self.work_bytes += limits.COMMAND_WORK_BYTES
        if not PyBytes_Check(row) or PyBytes_GET_SIZE(row) > _large_row:
            raise SlowPath
        self._row = row
        self.work_bytes += PyBytes_GET_SIZE(row)
        self.value.data = <const unsigned char *>PyBytes_AS_STRING(row)
        check_row(self.value.data, PyBytes_GET_SIZE(row))
        if self.value.data[0] != 0:
            raise SlowPath
        self.value.data += ERAFT_ROW_HEADER_BYTES
        self.value.size = PyBytes_GET_SIZE(row) - ERAFT_ROW_HEADER_BYTES
        return 0

    cdef object reply(self):
        """Read the value of a key that exists, and return it if somebody wants it."""
        self.read()
        if not self.answers:
            return None
        if self.value.size > self.reply_bytes:
            raise SlowPath
        self.reply_bytes -= self.value.size
        return PyBytes_FromStringAndSize(<const char *>self.value.data, self.value.size)

    cdef int set(self, const Bulk *value, uint64_t expiry_ms) except -1:
        cdef bytes row = new_row(self._version, expiry_ms, value.data, value.size)
        if PyBytes_GET_SIZE(row) > _large_row:
            self._large.add(self._row_key)
        elif self._large:
            self._large.discard(self._row_key)
        self._change(self._row_key, row)
        if self._known and eraft_keytable_put(
            self._pos.table, self._pos.number, expiry_ms
        ) < 0:
            raise MemoryError
        return self.reindex_expiry(self.expiry_ms, expiry_ms)

    cdef int delete(self) except -1:
        """Delete the key after `look` or `find`."""
        if self._large:
            self._large.discard(self._row_key)
        self.index.end_absence(self._row_key)
        self._change(self._row_key, None)
        eraft_keytable_remove(self._pos.table, self._pos.number)
        return self.reindex_expiry(self.expiry_ms, 0)

    cdef int reindex_expiry(self, uint64_t old_ms, uint64_t new_ms) except -1:
        """Move the expiry index entry of the row to `new_ms`, 0 for none: see `Data` in Python."""
        cdef uint64_t old_stored_ms, stored_ms
        if old_ms == new_ms:
            return 0
        old_stored_ms, stored_ms = _stored_ms(old_ms), _stored_ms(new_ms)
        if old_ms:
            self._digest = digest_row(self._digest, self._expiry_key(old_ms), None)
        if new_ms:
            self._digest = digest_row(self._digest, self._expiry_key(new_ms), b"")
        if old_stored_ms != stored_ms and not (
            self._lazy_expiry_index and 0 < old_stored_ms < stored_ms
        ):
            if old_ms:
                self._index_expiry(old_stored_ms, None)
            if new_ms:
                self._index_expiry(stored_ms, b"")
        return 0

    cdef int unindex_due(self, uint64_t due_ms) except -1:
        """Delete a due expiry index entry; a key that is alive gets a new one."""
        self._change(self._expiry_key(due_ms), None)
        if self.expiry_ms > self.clock_ms:
            self._index_expiry(_stored_ms(self.expiry_ms), b"")
        return 0

    cdef int _index_expiry(self, uint64_t stored_ms, bytes row) except -1:
        """Put or delete an expiry index entry, which the digest does not cover."""
        cdef bytes expiry_key = self._expiry_key(stored_ms)
        self._unwritten[expiry_key] = row
        self._size_bytes += PyBytes_GET_SIZE(expiry_key)
        if row is not None and (self.earliest_ms == 0 or stored_ms < self.earliest_ms):
            self.earliest_ms = stored_ms
        return 0

    cdef bytes _expiry_key(self, uint64_t expiry_ms):
        cdef Py_ssize_t size = PyBytes_GET_SIZE(self._expiry_prefix)
        cdef Py_ssize_t row_prefix_size = PyBytes_GET_SIZE(self._prefix)
        cdef Py_ssize_t rest = PyBytes_GET_SIZE(self._row_key) - row_prefix_size
        cdef uint64_t expiry_bytes = __builtin_bswap64(expiry_ms)
        cdef bytes expiry_key = PyBytes_FromStringAndSize(NULL, size + EXPIRY_BYTES + rest)
        cdef char *pos = PyBytes_AS_STRING(expiry_key)
        memcpy(pos, PyBytes_AS_STRING(self._expiry_prefix), <size_t>size)
        memcpy(pos + size, &expiry_bytes, EXPIRY_BYTES)
        pos += size + EXPIRY_BYTES
        memcpy(pos, PyBytes_AS_STRING(self._row_key) + row_prefix_size, <size_t>rest)
        return expiry_key

    cdef int _change(self, bytes row_key, bytes row) except -1:
        """Put a row, or delete it."""
        cdef Py_ssize_t size = PyBytes_GET_SIZE(row) if row is not None else 0
        cdef Py_ssize_t pending = len(self._unwritten)
        cdef PyObject *old
        if size >= _counted:
            old = PyDict_GetItemWithError(self._unwritten, row_key)
            if old != NULL and <object>old is not None:
                self._size_bytes -= PyBytes_GET_SIZE(<object>old)
        self._unwritten[row_key] = row
        if len(self._unwritten) == pending:
            self._replaced += 1
        if size >= _counted or len(self._unwritten) != pending:
            self._size_bytes += PyBytes_GET_SIZE(row_key) + size
        self._digest = digest_row(self._digest, row_key, row)
        self.work_bytes += size
        return 0

    cdef int save(self) except -1:
        """Record the size, the digest and the work of all changes."""
        self._rows.digest = self._digest
        self._rows.size_hint += self._size_bytes
        self._rows.replaced += self._replaced
        self._rows.add_work(self.work_bytes)
        return 0
