"""Keys and rows for other compiled modules, which put these functions inline.

Modules that make keys or digests call `eraft_checksum_init` first.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport int64_t, uint32_t, uint64_t
from libc.string cimport memcmp, memcpy

from eraft._core.kv.row_codec_h cimport (
    ERAFT_KEY_HEADER_BYTES,
    ERAFT_ROW_HEADER_BYTES,
    eraft_digest,
    eraft_write_key,
    eraft_write_row_header,
)
from eraft._core.wire.resp_h cimport eraft_bulk_bytes, eraft_write_number


# Borrowed bytes, such as one argument of a command. Their owner has to outlive this view.
cdef struct Bulk:
    const unsigned char *data
    Py_ssize_t size


cdef inline Bulk bulk_of(bytes data) noexcept:
    return Bulk(<const unsigned char *>PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))


cdef inline bytes text_of(const Bulk *bulk):
    return (<const char *>bulk.data)[:bulk.size]


cdef inline bint begins_with(const Bulk *text, bytes start) noexcept:
    return text.size >= len(start) and not memcmp(text.data, <char *>start, <size_t>len(start))


cdef inline Bulk digits_of(int64_t number, unsigned char *line) noexcept:
    """Return a number in decimal. It points into `line`, which has ERAFT_LINE_BYTES."""
    cdef unsigned char *end = eraft_write_number(line, b":", <uint64_t>abs(number), number < 0)
    return Bulk(line + 1, end - line - 3)  # behind the type byte, and without the line's end


cdef inline size_t array_bytes(const Bulk *items, int count) noexcept:
    """Return the size of an array of RESP."""
    cdef size_t size = eraft_bulk_bytes(<size_t>count) - <size_t>count - 2
    cdef int i
    for i in range(count):
        size += eraft_bulk_bytes(<size_t>items[i].size)
    return size


cdef extern from * nogil:
    uint64_t __builtin_bswap64(uint64_t number)


cdef inline uint64_t read_big_endian(const unsigned char *pos, size_t size) noexcept:
    """Return a number of 1 to 8 bytes."""
    cdef uint64_t number = 0
    memcpy(&number, pos, size)
    return __builtin_bswap64(number) >> 64 - 8 * size


cdef inline void write_big_endian(unsigned char *pos, uint64_t number, size_t size) noexcept:
    """Write the lowest 1 to 8 bytes of a number."""
    number = __builtin_bswap64(number << 64 - 8 * size)
    memcpy(pos, &number, size)


cdef inline bytes new_key(bytes prefix, int bucket, const unsigned char *key, Py_ssize_t size):
    cdef Py_ssize_t prefix_size = PyBytes_GET_SIZE(prefix)
    cdef bytes found = PyBytes_FromStringAndSize(
        NULL, prefix_size + ERAFT_KEY_HEADER_BYTES + size
    )
    eraft_write_key(
        <unsigned char *>PyBytes_AS_STRING(found), PyBytes_AS_STRING(prefix),
        <size_t>prefix_size, bucket, key, <size_t>size,
    )
    return found


cdef inline bytes new_row(
    uint64_t version, uint64_t expiry_ms, const void *value, Py_ssize_t size
):
    cdef bytes row = PyBytes_FromStringAndSize(NULL, ERAFT_ROW_HEADER_BYTES + size)
    cdef unsigned char *pos = <unsigned char *>PyBytes_AS_STRING(row)
    eraft_write_row_header(pos, version, expiry_ms)
    memcpy(pos + ERAFT_ROW_HEADER_BYTES, value, <size_t>size)
    return row


cdef inline uint32_t digest_row(uint32_t digest, bytes key, bytes row) noexcept:
    return eraft_digest(
        digest, <const unsigned char *>PyBytes_AS_STRING(key), <size_t>PyBytes_GET_SIZE(key),
        <const unsigned char *>PyBytes_AS_STRING(row) if row is not None else NULL,
        <size_t>PyBytes_GET_SIZE(row) if row is not None else 0,
    )


cdef Py_ssize_t check_row(const unsigned char *row, Py_ssize_t size) except -1
