"""Which keys a replica has, and when they expire."""

from libc.stdint cimport int64_t, uint64_t

from eraft._core.kv.key_table_h cimport (
    eraft_keytable, eraft_keytable_has, eraft_keytable_put, eraft_keytable_remove,
)


cdef enum:
    TABLES = 128
    PARTS = 1 + 16


cdef struct Position:
    # Where a key belongs in the index, whether or not it exists. `table` points to a pair of
    # tables: the first has all keys, and the second only those whose values have pages.
    eraft_keytable *table
    uint64_t number


cdef inline bint may_be_paged(const Position *pos) noexcept:
    return pos.table[1].count != 0 and eraft_keytable_has(pos.table + 1, pos.number)


cdef inline int put_at(const Position *pos, uint64_t expiry_ms, bint paged) except -1:
    if not paged:
        eraft_keytable_remove(pos.table + 1, pos.number)
    if eraft_keytable_put(pos.table, pos.number, expiry_ms) < 0 or (
        paged and eraft_keytable_put(pos.table + 1, pos.number, 0) < 0
    ):
        raise MemoryError
    return 0


cdef inline void remove_at(const Position *pos) noexcept:
    eraft_keytable_remove(pos.table, pos.number)
    eraft_keytable_remove(pos.table + 1, pos.number)


cdef class KeyIndex:
    cdef readonly bytes prefix
    cdef public bytes cursor
    cdef public dict absent
    # The shared part, then that of each database. Each is an array of TABLES pairs of tables.
    # Parts and pairs are NULL until they are used.
    cdef eraft_keytable **_parts[PARTS]

    cdef bint knows(self, bytes key) noexcept
    cdef int pos(self, bytes key, int bucket, Position *found) except -1
    cdef int _find(self, bytes key, Position *found) except -1
    cdef int _bucket(self, bytes limit) noexcept
    cdef int end_absence(self, bytes key) except -1
    cpdef int put(self, bytes key, uint64_t expiry_ms, bint paged=*) except -1
    cpdef int remove(self, bytes key) except -1
    cpdef bint lacks(self, bytes key) except -1
    cpdef int64_t expiry_ms(self, bytes key) except -2
