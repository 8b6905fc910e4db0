# distutils: depends = eraft/_core/wire/checksum.h
"""Declarations of row_codec.h."""

from libc.stdint cimport uint32_t, uint64_t


cdef extern from "row_codec.h" nogil:
    enum:
        ERAFT_KEY_HEADER_BYTES
        ERAFT_ROW_FIELD_BYTES
        ERAFT_ROW_HEADER_BYTES
        ERAFT_GENERATION_BYTES
    void eraft_write_key(
        unsigned char *pos, const void *prefix, size_t prefix_size,
        int bucket, const unsigned char *key, size_t size
    ) noexcept
    void eraft_update_row_header(
        unsigned char *row, uint64_t version, uint64_t expiry_ms
    ) noexcept
    void eraft_write_row_header(
        unsigned char *pos, uint64_t version, uint64_t expiry_ms
    ) noexcept
    size_t eraft_row_value_at(const unsigned char *row) noexcept
    uint64_t eraft_row_version(const unsigned char *row) noexcept
    uint64_t eraft_row_expiry(const unsigned char *row) noexcept
    uint32_t eraft_digest(
        uint32_t digest, const unsigned char *key, size_t key_size,
        const unsigned char *row, size_t row_size
    ) noexcept
