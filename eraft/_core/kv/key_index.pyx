"""Compiled twin of `eraft._pure.kv.key_index`, which has the documentation.

Of each key there are only 57 bits of a hash, the one that Python keeps in every `bytes` object:
SipHash with a secret of the process. So nobody can look for keys that collide. Among 10 million
keys in all buckets, the probability that any two of one bucket do is 1 in 50 million.
"""

import sys

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.mem cimport PyMem_Calloc, PyMem_Free
from cpython.object cimport PyObject_Hash
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcmp

from eraft._core.kv.key_table_h cimport (
    ERAFT_KEYTABLE_BUCKETS,
    eraft_keytable,
    eraft_keytable_clear,
    eraft_keytable_expiry,
    eraft_keytable_drop,
    eraft_keytable_has,
    eraft_keytable_live,
    eraft_keytable_number,
)
from eraft._core.kv.row_codec_h cimport ERAFT_KEY_HEADER_BYTES

from eraft.errors import InvariantViolation
from eraft.types import BUCKETS

cdef int _buckets = BUCKETS

if TABLES * ERAFT_KEYTABLE_BUCKETS != BUCKETS:
    raise ImportError(f"{TABLES} tables of {ERAFT_KEYTABLE_BUCKETS} buckets are not {BUCKETS}")
if sys.hash_info.hash_bits != 64 or not sys.hash_info.algorithm.startswith("siphash"):
    raise ImportError(f"Python hashes bytes by {sys.hash_info.algorithm}, not by SipHash")


cdef inline bint _precedes(bytes key, bytes other) noexcept:
    cdef Py_ssize_t size = PyBytes_GET_SIZE(key), other_size = PyBytes_GET_SIZE(other)
    cdef int order = memcmp(
        PyBytes_AS_STRING(key), PyBytes_AS_STRING(other), <size_t>min(size, other_size)
    )
    return order < 0 or (order == 0 and size < other_size)


cdef inline bint _begins(bytes key, bytes prefix) noexcept:
    cdef Py_ssize_t size = PyBytes_GET_SIZE(prefix)
    return PyBytes_GET_SIZE(key) >= size and memcmp(
        PyBytes_AS_STRING(key), PyBytes_AS_STRING(prefix), <size_t>size
    ) == 0


cdef inline int _first(int table, int bucket) noexcept:
    """Return where a range of buckets that begins with this one begins in a table."""
    return max(bucket - table * ERAFT_KEYTABLE_BUCKETS, 0)


cdef inline int _last(int table, int bucket) noexcept:
    return min(bucket - table * ERAFT_KEYTABLE_BUCKETS, ERAFT_KEYTABLE_BUCKETS - 1)


cdef class KeyIndex:
    def __cinit__(self, bytes prefix not None):
        self.prefix = prefix
        self.cursor = prefix
        self.absent = {}

    def __dealloc__(self):
        cdef int i
        for i in range(TABLES):
            if self._tables[i] != NULL:
                eraft_keytable_clear(self._tables[i])
                eraft_keytable_clear(self._tables[i] + 1)
                PyMem_Free(self._tables[i])

    cdef bint knows(self, bytes key) noexcept:
        """Whether the key is before the cursor."""
        return self.cursor is None or _precedes(key, self.cursor)

    cdef int pos(self, bytes key, int bucket, Position *found) except -1:
        """Find the position of a DATA row's key, which is in this bucket."""
        cdef int i = bucket // ERAFT_KEYTABLE_BUCKETS
        if not 0 <= bucket < _buckets:
            raise InvariantViolation(f"a key of bucket {bucket}")
        if self._tables[i] == NULL:
            self._tables[i] = <eraft_keytable *>PyMem_Calloc(2, sizeof(eraft_keytable))
            if self._tables[i] == NULL:
                raise MemoryError
        found.table = self._tables[i]
        found.number = eraft_keytable_number(<uint64_t>PyObject_Hash(key), bucket)
        return 0

    cdef int _find(self, bytes key, Position *found) except -1:
        cdef Py_ssize_t prefix_size = PyBytes_GET_SIZE(self.prefix)
        cdef const unsigned char *row_tail = (
            <const unsigned char *>PyBytes_AS_STRING(key) + prefix_size
        )
        if PyBytes_GET_SIZE(key) < prefix_size + ERAFT_KEY_HEADER_BYTES or not _begins(
            key, self.prefix
        ):
            raise ValueError(f"{key[:40]!r} is not the key of a DATA row")
        return self.pos(key, row_tail[0] << 8 | row_tail[1], found)

    cdef int end_absence(self, bytes key) except -1:
        """Called when a key is deleted: so it has existed since it was watched."""
        if self.absent:
            self.absent.pop(key[:PyBytes_GET_SIZE(self.prefix) + ERAFT_KEY_HEADER_BYTES], None)
        return 0

    cpdef int put(self, bytes key, uint64_t expiry_ms, bint paged=False) except -1:
        cdef Position pos
        if self.knows(key):
            self._find(key, &pos)
            put_at(&pos, expiry_ms, paged)
        return 0

    cpdef int remove(self, bytes key) except -1:
        cdef Position pos
        self.end_absence(key)
        if self.knows(key):
            self._find(key, &pos)
            remove_at(&pos)
        return 0

    cpdef bint lacks(self, bytes key) except -1:
        cdef Position pos
        if not self.knows(key):
            return False
        self._find(key, &pos)
        return not eraft_keytable_has(pos.table, pos.number)

    def may_be_paged(self, bytes key not None):
        cdef Position pos
        if not self.knows(key):
            return True
        self._find(key, &pos)
        return may_be_paged(&pos)

    cpdef int64_t expiry_ms(self, bytes key) except -2:
        cdef Position pos
        if not self.knows(key):
            return -1
        self._find(key, &pos)
        return <int64_t>eraft_keytable_expiry(pos.table, pos.number)

    def drop(self, bytes start not None, bytes end not None):
        cdef int first, behind, i
        if not _begins(start, self.prefix):
            return
        first, behind = self._bucket(start), self._bucket(end)
        if self.absent:
            for key in [key for key in self.absent if start <= key < end]:
                del self.absent[key]
        if first >= behind:
            return
        for i in range(first // ERAFT_KEYTABLE_BUCKETS, (behind - 1) // ERAFT_KEYTABLE_BUCKETS + 1):
            if self._tables[i] != NULL:
                eraft_keytable_drop(self._tables[i], _first(i, first), _last(i, behind - 1))
                eraft_keytable_drop(self._tables[i] + 1, _first(i, first), _last(i, behind - 1))

    cdef int _bucket(self, bytes limit) noexcept:
        """Return the first bucket with keys after a limit of a range."""
        cdef Py_ssize_t size = PyBytes_GET_SIZE(self.prefix)
        cdef const unsigned char *row_tail = (
            <const unsigned char *>PyBytes_AS_STRING(limit) + size
        )
        if not _begins(limit, self.prefix):
            return _buckets
        if PyBytes_GET_SIZE(limit) < size + 2:
            return 0
        return min(row_tail[0] << 8 | row_tail[1], _buckets)

    @property
    def expiring(self):
        cdef int i
        cdef Py_ssize_t keys = 0
        for i in range(TABLES):
            if self._tables[i] != NULL:
                keys += self._tables[i].expiring
        return keys

    def count(self, wanted, uint64_t clock_ms):
        cdef Py_buffer view
        cdef int i
        cdef Py_ssize_t keys = 0
        PyObject_GetBuffer(wanted, &view, PyBUF_SIMPLE)
        try:
            if view.len != _buckets:
                raise ValueError(
                    f"wanted has {view.len} bytes, not one for each of {BUCKETS} buckets"
                )
            for i in range(TABLES):
                if self._tables[i] != NULL:
                    keys += eraft_keytable_live(
                        self._tables[i],
                        <const unsigned char *>view.buf + i * ERAFT_KEYTABLE_BUCKETS, clock_ms,
                    )
            return keys
        finally:
            PyBuffer_Release(&view)
