"""Which keys a replica has, and when they expire."""

from libc.stdint cimport int64_t, uint64_t

from eraft._core.kv.key_table_h cimport eraft_keytable


cdef enum:
    TABLES = 128


cdef struct Position:
    # Where a key is in the index, whether it is there or not.
    eraft_keytable *table
    uint64_t number


cdef class KeyIndex:
    cdef readonly bytes prefix
    cdef public bytes cursor
    cdef public dict absent
    # Each has the keys of as many neighbouring buckets; NULL until there is one.
    cdef eraft_keytable *_tables[TABLES]

    cdef bint knows(self, bytes key) noexcept
    cdef int pos(self, bytes key, int bucket, Position *found) except -1
    cdef int _find(self, bytes key, Position *found) except -1
    cdef int _bucket(self, bytes limit) noexcept
    cdef int end_absence(self, bytes key) except -1
    cpdef int put(self, bytes key, uint64_t expiry_ms) except -1
    cpdef int remove(self, bytes key) except -1
    cpdef bint lacks(self, bytes key) except -1
    cpdef int64_t expiry_ms(self, bytes key) except -2
