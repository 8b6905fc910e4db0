"""The key index: which keys a replica has, and when they expire, without a read of the store.

Each replica's overlay owns one. `key_cursor` asks and updates it for every command, and reads use
it to skip the store for missing keys. The twin `eraft._pure.kv.key_index` documents the interface.

To save memory, the index stores no keys, but only 57 bits of the hash that Python caches in every
`bytes` object. That is SipHash with a secret of the process, so a client cannot search for keys
that collide. With 10 million keys spread over all buckets, the probability of any collision is 1 in
50 million.

A table stalls the node while it grows, so there are many small ones. A *part* has 128 tables, each
for 128 neighbouring buckets, and most buckets share one part. But the bucket of a database may hold
all keys. It gets a part of its own, in which 14 bits of a key's CRC-32 stand in for the bucket.
"""

import sys

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.mem cimport PyMem_Calloc, PyMem_Free
from cpython.object cimport PyObject_Hash
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcmp, memset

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

from eraft.databases import BUCKET_OF, DATABASES
from eraft.errors import InvariantViolation
from eraft.types import BUCKETS

cdef enum:
    SHARED = 0

cdef int _buckets = BUCKETS
cdef unsigned char _part_of[TABLES * ERAFT_KEYTABLE_BUCKETS]
cdef int _bucket_of[PARTS]
# A `wanted` for `_live` that marks every bucket. A database's part is counted with it, because bits
# of the CRC-32 stand in for the buckets there.
cdef unsigned char _all_wanted[TABLES * ERAFT_KEYTABLE_BUCKETS]
# A free list of pairs of tables. Each write set makes a short-lived index, which needs a new pair
# for nearly every key.
cdef eraft_keytable *_spare_pairs[TABLES]
cdef int _spare_count = 0

if TABLES * ERAFT_KEYTABLE_BUCKETS != BUCKETS:
    raise ImportError(f"{TABLES} tables of {ERAFT_KEYTABLE_BUCKETS} buckets are not {BUCKETS}")
if sys.hash_info.hash_bits != 64 or not sys.hash_info.algorithm.startswith("siphash"):
    raise ImportError(f"Python hashes bytes by {sys.hash_info.algorithm}, not by SipHash")
if PARTS != 1 + DATABASES:
    raise ImportError(f"{PARTS} parts are not a shared one and those of {DATABASES} databases")

for _part, _own_bucket in enumerate(BUCKET_OF, 1):
    _part_of[_own_bucket] = _part
    _bucket_of[_part] = _own_bucket
memset(_all_wanted, 1, sizeof(_all_wanted))


cdef inline bint _precedes(bytes key, bytes other) noexcept:
    cdef Py_ssize_t size = PyBytes_GET_SIZE(key)
    cdef Py_ssize_t other_size = PyBytes_GET_SIZE(other)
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
    """Return the first bucket of a range, counted from the table's first one, and at least 0."""
    return max(bucket - table * ERAFT_KEYTABLE_BUCKETS, 0)


cdef inline int _last(int table, int bucket) noexcept:
    return min(bucket - table * ERAFT_KEYTABLE_BUCKETS, ERAFT_KEYTABLE_BUCKETS - 1)


cdef void *_allocate(size_t count, size_t size) except NULL:
    cdef void *block = PyMem_Calloc(count, size)
    if block == NULL:
        raise MemoryError
    return block


cdef eraft_keytable *_new_pair() except NULL:
    """Return two empty tables: the first is for all keys, and the second for the paged ones."""
    global _spare_count
    if _spare_count == 0:
        return <eraft_keytable *>_allocate(2, sizeof(eraft_keytable))
    _spare_count -= 1
    return _spare_pairs[_spare_count]


cdef void _free_pair(eraft_keytable *pair) noexcept:
    global _spare_count
    eraft_keytable_clear(pair)
    eraft_keytable_clear(pair + 1)
    if _spare_count == TABLES:
        PyMem_Free(pair)
    else:
        _spare_pairs[_spare_count] = pair
        _spare_count += 1


cdef void _free(eraft_keytable **part) noexcept:
    cdef int i
    if part == NULL:
        return
    for i in range(TABLES):
        if part[i] != NULL:
            _free_pair(part[i])
    PyMem_Free(part)


cdef void _drop(eraft_keytable **part, int first, int last) noexcept:
    cdef int i
    if part == NULL:
        return
    for i in range(first // ERAFT_KEYTABLE_BUCKETS, last // ERAFT_KEYTABLE_BUCKETS + 1):
        if part[i] != NULL:
            eraft_keytable_drop(part[i], _first(i, first), _last(i, last))
            eraft_keytable_drop(part[i] + 1, _first(i, first), _last(i, last))


cdef Py_ssize_t _live(
    eraft_keytable **part, const unsigned char *wanted, uint64_t clock_ms
) noexcept:
    """Count the keys of a part that have not expired, in the buckets that `wanted` marks."""
    cdef int i
    cdef Py_ssize_t keys = 0
    if part != NULL:
        for i in range(TABLES):
            if part[i] != NULL:
                keys += eraft_keytable_live(part[i], wanted + i * ERAFT_KEYTABLE_BUCKETS, clock_ms)
    return keys


cdef (Py_ssize_t, Py_ssize_t) _sizes(eraft_keytable **part) noexcept:
    """Return how many keys a part has, and how many of them have an expiry time."""
    cdef int i
    cdef Py_ssize_t keys = 0
    cdef Py_ssize_t expiring = 0
    if part != NULL:
        for i in range(TABLES):
            if part[i] != NULL:
                keys += part[i].count
                expiring += part[i].expiring
    return keys, expiring


cdef class KeyIndex:
    def __cinit__(self, bytes prefix not None):
        self.prefix = prefix
        self.cursor = prefix
        self.absent = {}

    def __dealloc__(self):
        cdef int i
        for i in range(PARTS):
            _free(self._parts[i])

    cdef bint knows(self, bytes key) noexcept:
        """Return whether the index covers the key yet: it is loaded only up to `cursor`."""
        return self.cursor is None or _precedes(key, self.cursor)

    cdef int pos(self, bytes key, int bucket, Position *found) except -1:
        """Find the position of a DATA row's key, which is in this bucket."""
        cdef const unsigned char *crc
        cdef eraft_keytable **pair
        if not 0 <= bucket < _buckets:
            raise InvariantViolation(f"a key of bucket {bucket}")
        cdef int part = _part_of[bucket]
        if part != SHARED:
            crc = <const unsigned char *>PyBytes_AS_STRING(key) + PyBytes_GET_SIZE(self.prefix) + 2
            bucket = crc[0] << 6 | crc[1] >> 2
        if self._parts[part] == NULL:
            self._parts[part] = <eraft_keytable **>_allocate(TABLES, sizeof(eraft_keytable *))
        pair = self._parts[part] + bucket // ERAFT_KEYTABLE_BUCKETS
        if pair[0] == NULL:
            pair[0] = _new_pair()
        found.table = pair[0]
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
        """Called when a key is deleted. A WATCH that saw the key missing has to notice that."""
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
        first = self._bucket(start)
        behind = self._bucket(end)
        if self.absent:
            for key in [key for key in self.absent if start <= key < end]:
                del self.absent[key]
        if first >= behind:
            return
        _drop(self._parts[SHARED], first, behind - 1)
        for i in range(1, PARTS):
            if first <= _bucket_of[i] < behind:
                _drop(self._parts[i], 0, _buckets - 1)

    cdef int _bucket(self, bytes limit) noexcept:
        """Convert the start or the end of a range of row keys into the number of a bucket."""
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
        for i in range(PARTS):
            keys += _sizes(self._parts[i])[1]
        return keys

    def sizes(self, int bucket):
        if not 0 <= bucket < _buckets or _part_of[bucket] == SHARED:
            raise ValueError(f"bucket {bucket} is not that of a database")
        return _sizes(self._parts[_part_of[bucket]])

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
            keys = _live(self._parts[SHARED], <const unsigned char *>view.buf, clock_ms)
            for i in range(1, PARTS):
                if (<const unsigned char *>view.buf)[_bucket_of[i]] == 1:
                    keys += _live(self._parts[i], _all_wanted, clock_ms)
            return keys
        finally:
            PyBuffer_Release(&view)
