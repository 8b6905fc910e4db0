"""The row cache, which keeps recently read rows in front of RocksDB.

`eraft.storage.rocks` fills and updates it. Compiled handlers and fast-path reads look here after
the overlay. The rows lie in C memory, as Python objects would take more room than small rows do.
The twin `eraft._pure.kv.row_cache` documents the interface.

Rows are appended to a queue of segments, and the oldest segment is evicted as a whole. Segments
have one size, so the heap does not fragment, whatever the sizes of the rows.

The hash tables of key_table.h map a key to the address of its record. There are many tables, so
that growing one takes little time. As in the key index, the hash is Python's SipHash with a secret
of the process. Of two keys with the same hash, only the later one is cached.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.object cimport PyObject_Hash
from libc.stdint cimport UINT16_MAX, int32_t, uint16_t, uint32_t, uint64_t, uintptr_t
from libc.stdlib cimport calloc, free, malloc
from libc.string cimport memcmp, memcpy

from eraft._core.kv.key_table_h cimport (
    eraft_keytable,
    eraft_keytable_clear,
    eraft_keytable_expiry,
    eraft_keytable_number,
    eraft_keytable_prefetch,
    eraft_keytable_put,
    eraft_keytable_remove,
)
from eraft._core.kv.row_codec_h cimport eraft_row_value_at

from eraft import limits

cdef extern from * nogil:
    void __builtin_prefetch(const void *address)

cdef enum:
    CELL_BYTES = 16
    CPU_LINE_BYTES = 64
    # Rows of a batch prefetched at a time: more would leave the CPU's cache before they are used.
    PREFETCHED = 64

cdef Py_ssize_t _segment_bytes = limits.CACHE_SEGMENT_BYTES
cdef Py_ssize_t _room_bytes = _segment_bytes - <Py_ssize_t>sizeof(Segment)
cdef Py_ssize_t _large_row = limits.CACHED_ROW_BYTES

if _large_row > UINT16_MAX:
    raise ImportError(f"a record has no room for a row of {_large_row} bytes")


cdef inline uint64_t _number(uint64_t hash) noexcept:
    return eraft_keytable_number(hash, 0)


cdef inline char *_key(Record *record) noexcept:
    return <char *>(record + 1)


cdef inline char *_row(Record *record) noexcept:
    return _key(record) + record.key_bytes


cdef inline Py_ssize_t _size(Record *record) noexcept:
    return <Py_ssize_t>sizeof(Record) + record.key_bytes + record.kept_bytes


cdef inline bint _is_head(Record *record) noexcept:
    """Return whether a record has only the header of a large row."""
    return record.row_bytes > <int32_t>record.kept_bytes


@cython.final
cdef class RowCache:
    def __cinit__(self, Py_ssize_t limit_bytes):
        self._limit_bytes = limit_bytes
        self._ranges = []
        self._table_count = max(limit_bytes // limits.CACHE_TABLE_BYTES, 1)
        self._tables = <eraft_keytable *>calloc(self._table_count, sizeof(eraft_keytable))
        if self._tables == NULL:
            raise MemoryError
        self.size_bytes = self._table_count * sizeof(eraft_keytable)

    def __dealloc__(self):
        cdef Segment *segment
        cdef uint32_t i
        while self._oldest != NULL:
            segment = self._oldest
            self._oldest = segment.newer
            free(segment)
        if self._tables != NULL:
            for i in range(self._table_count):
                eraft_keytable_clear(&self._tables[i])
            free(self._tables)

    def __contains__(self, bytes key not None):
        cdef Record *record
        return self._find(key, &record) and not _is_head(record)

    cpdef object get(self, bytes key, object default=None):
        cdef Record *record
        if not self._find(key, &record) or _is_head(record):
            return default
        self.hits += 1
        # The store is known to have no such row.
        if record.row_bytes < 0:
            return None
        return PyBytes_FromStringAndSize(_row(record), record.kept_bytes)

    def large_head(self, bytes key not None):
        cdef Record *record
        if not self._find(key, &record) or not _is_head(record):
            return None
        self.hits += 1
        return PyBytes_FromStringAndSize(_row(record), record.kept_bytes), record.row_bytes

    cpdef int put(self, bytes key, bytes row) except -1:
        cdef uint64_t hash = <uint64_t>PyObject_Hash(key)
        cdef Py_ssize_t key_bytes = len(key)
        cdef Py_ssize_t row_bytes = -1 if row is None else PyBytes_GET_SIZE(row)
        cdef Py_ssize_t kept_bytes = max(row_bytes, 0)
        cdef Py_ssize_t size
        cdef Record *record = self._at(hash)
        cdef Segment *newest = self._newest
        if row_bytes > _large_row:
            kept_bytes = eraft_row_value_at(<const unsigned char *>PyBytes_AS_STRING(row))
        size = <Py_ssize_t>sizeof(Record) + key_bytes + kept_bytes
        if record == NULL or _size(record) != size:
            if record != NULL:
                self._forget(record)
            if size > _room_bytes:
                return 0
            record = self._append(hash, size)
        record[0] = Record(
            hash, self._deletions, <uint32_t>key_bytes, <int32_t>row_bytes, <uint16_t>kept_bytes, 1
        )
        memcpy(_key(record), PyBytes_AS_STRING(key), <size_t>key_bytes)
        if kept_bytes:
            memcpy(_row(record), PyBytes_AS_STRING(row), <size_t>kept_bytes)
        # Rows that change their size leave dead records. Two segments are cleaned for each new one,
        # or a few such rows would fill the whole cache.
        if self._newest != newest:
            for _ in range(2):
                if self._dead_bytes > self._live_bytes and self._oldest != self._newest:
                    self._free_oldest(True)
        while self.size_bytes > self._limit_bytes and self._oldest != NULL:
            self._free_oldest(False)
        return 0

    def update(self, dict rows not None):
        cdef Record *record
        cdef list keys = list(rows)
        cdef Py_ssize_t at
        for at, (key, row) in enumerate(rows.items()):
            if at % PREFETCHED == 0:
                self.prefetch(keys[at:at + PREFETCHED])
            # Rows that are only written stay out, so that a follower needs no memory for them.
            if self._find(key, &record):
                self.put(key, row)

    def delete(self, ranges):
        for start, end in ranges:
            self._ranges.append((start, end))
            self._deletions += 1
        del self._ranges[:-limits.CACHE_DELETED_RANGES]

    cdef int prefetch_cell(self, key) except -1:
        """Begin to load the address of a key's record from memory."""
        cdef uint64_t hash = <uint64_t>PyObject_Hash(key)
        eraft_keytable_prefetch(self._table(hash), _number(hash))
        return 0

    cdef int prefetch(self, list keys) except -1:
        """Begin to load the records of the keys from memory, all at the same time."""
        cdef char *record
        for key in keys:
            self.prefetch_cell(key)
        for key in keys:
            record = <char *>self._at(<uint64_t>PyObject_Hash(key))
            if record != NULL:
                __builtin_prefetch(record)
                __builtin_prefetch(record + CPU_LINE_BYTES)
                __builtin_prefetch(record + 2 * CPU_LINE_BYTES)
        return 0

    cdef inline eraft_keytable *_table(self, uint64_t hash) noexcept:
        """Choose a table by the lower half of the hash: the upper one chooses the cell."""
        return &self._tables[(<uint64_t><uint32_t>hash * self._table_count) >> 32]

    cdef inline Record *_at(self, uint64_t hash) noexcept:
        """Return the record of some key with this hash, NULL if there is none."""
        # The tables were made for the key index. Here their expiry times hold addresses.
        return <Record *><uintptr_t>eraft_keytable_expiry(self._table(hash), _number(hash))

    cdef inline int _find(self, bytes key, Record **found) except -1:
        """Find the record of a key; return whether there is one."""
        cdef Record *record = self._at(<uint64_t>PyObject_Hash(key))
        if (
            record == NULL or <Py_ssize_t>record.key_bytes != len(key)
            or memcmp(_key(record), PyBytes_AS_STRING(key), record.key_bytes) != 0
        ):
            return False
        if record.checked != self._deletions:
            if self._deleted(key, record):
                self._forget(record)
                return False
            record.checked = self._deletions
        found[0] = record
        return True

    cdef bint _deleted(self, bytes key, Record *record) except -1:
        """Whether a range that was deleted since the record was last checked may have the key."""
        cdef Py_ssize_t unchecked = <uint32_t>(self._deletions - record.checked)
        if unchecked > len(self._ranges):
            return True
        for start, end in self._ranges[len(self._ranges) - unchecked:]:
            if start <= key < end:
                return True
        return False

    cdef Record *_append(self, uint64_t hash, Py_ssize_t size) except NULL:
        """Return the room for a new record, to which its table then points."""
        cdef eraft_keytable *table = self._table(hash)
        cdef Py_ssize_t cells = table.cells
        cdef Segment *segment = self._newest
        cdef char *record
        if segment == NULL or segment.used_bytes + size > _room_bytes:
            segment = <Segment *>malloc(<size_t>_segment_bytes)
            if segment == NULL:
                raise MemoryError
            segment[0] = Segment(NULL, 0)
            if self._newest == NULL:
                self._oldest = segment
            else:
                self._newest.newer = segment
            self._newest = segment
            self.size_bytes += _segment_bytes
        record = <char *>(segment + 1) + segment.used_bytes
        if eraft_keytable_put(table, _number(hash), <uintptr_t>record) < 0:
            raise MemoryError
        self.size_bytes += (<Py_ssize_t>table.cells - cells) * CELL_BYTES
        segment.used_bytes += size
        self._live_bytes += size
        return <Record *>record

    cdef void _forget(self, Record *record) noexcept:
        """Remove a record from its table. Its memory is freed later, with its segment."""
        cdef eraft_keytable *table = self._table(record.hash)
        cdef Py_ssize_t cells = table.cells
        eraft_keytable_remove(table, _number(record.hash))
        self.size_bytes += (<Py_ssize_t>table.cells - cells) * CELL_BYTES
        record.live = 0
        self._live_bytes -= _size(record)
        self._dead_bytes += _size(record)

    cdef int _free_oldest(self, bint keep) except -1:
        """Free the oldest segment; to `keep` its live records, move them to the newest one."""
        cdef Segment *segment = self._oldest
        cdef char *pos = <char *>(segment + 1)
        cdef char *end = pos + segment.used_bytes
        cdef Record *record
        cdef Record *moved
        while pos < end:
            record = <Record *>pos
            pos += _size(record)
            if record.live:
                self._forget(record)
                if keep:
                    moved = self._append(record.hash, _size(record))
                    memcpy(moved, record, <size_t>_size(record))
                    moved.live = 1
        self._oldest = segment.newer
        if self._oldest == NULL:
            self._newest = NULL
        self._dead_bytes -= segment.used_bytes
        self.size_bytes -= _segment_bytes
        free(segment)
        return 0
