"""The rows that were read from the store lately."""

cimport cython
from cpython.dict cimport PyDict_GetItemWithError
from cpython.ref cimport PyObject
from libc.stdint cimport int32_t, uint16_t, uint32_t, uint64_t

from eraft._core.kv.key_table_h cimport eraft_keytable


cdef packed struct Record:
    # In memory, this struct is followed by the key, and then by the row or only its header.
    uint64_t hash
    # The value of `_deletions` when the key was last checked against the deleted ranges.
    uint32_t checked
    uint32_t key_bytes
    # The size of the whole row, -1 if there is none.
    int32_t row_bytes
    # The number of cached bytes: all of a small row, or the header of a large one.
    uint16_t kept_bytes
    unsigned char live


cdef struct Segment:
    # Records follow, one after the other.
    Segment *newer
    Py_ssize_t used_bytes


@cython.final
cdef class RowCache:
    cdef readonly Py_ssize_t size_bytes
    cdef readonly uint64_t hits
    cdef Py_ssize_t _limit_bytes
    cdef Py_ssize_t _dead_bytes
    cdef Py_ssize_t _live_bytes
    cdef Segment *_oldest
    cdef Segment *_newest
    cdef eraft_keytable *_tables
    cdef uint32_t _table_count
    # The latest deleted ranges, and how many there ever were.
    cdef list _ranges
    cdef uint32_t _deletions

    cpdef object get(self, bytes key, object default=*)
    cpdef int put(self, bytes key, bytes row) except -1
    cdef int prefetch_cell(self, key) except -1
    cdef int prefetch(self, list keys) except -1

    cdef eraft_keytable *_table(self, uint64_t hash) noexcept
    cdef Record *_at(self, uint64_t hash) noexcept
    cdef int _find(self, bytes key, Record **found) except -1
    cdef bint _deleted(self, bytes key, Record *record) except -1
    cdef Record *_append(self, uint64_t hash, Py_ssize_t size) except NULL
    cdef void _forget(self, Record *record) noexcept
    cdef int _free_oldest(self, bint keep) except -1


cdef inline object cached_row(object cached, bytes key, object default):
    """Return `cached.get(key, default)` of a `RowCache` or a dict."""
    cdef PyObject *found
    if type(cached) is RowCache:
        return (<RowCache>cached).get(key, default)
    found = PyDict_GetItemWithError(<dict?>cached, key)
    return default if found == NULL else <object>found
