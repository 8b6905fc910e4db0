"""Declarations of key_table.h."""

from libc.stdint cimport uint32_t, uint64_t


cdef extern from "key_table.h" nogil:
    enum:
        ERAFT_KEYTABLE_BUCKETS
    ctypedef struct eraft_keytable:
        uint32_t cells
        uint32_t count
        uint32_t expiring
    uint64_t eraft_keytable_number(uint64_t hash, int bucket) noexcept
    void eraft_keytable_prefetch(const eraft_keytable *table, uint64_t number) noexcept
    bint eraft_keytable_has(const eraft_keytable *table, uint64_t number) noexcept
    uint64_t eraft_keytable_expiry(const eraft_keytable *table, uint64_t number) noexcept
    void eraft_keytable_clear(eraft_keytable *table) noexcept
    int eraft_keytable_put(eraft_keytable *table, uint64_t number, uint64_t expiry) noexcept
    void eraft_keytable_remove(eraft_keytable *table, uint64_t number) noexcept
    void eraft_keytable_drop(eraft_keytable *table, int first, int last) noexcept
    uint32_t eraft_keytable_live(
        eraft_keytable *table, const unsigned char *wanted, uint64_t now
    ) noexcept
