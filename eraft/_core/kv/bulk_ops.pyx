"""Loops over every byte of a value: bit counts, bit operations, CRC-64 and LZF decompression.

BITCOUNT and BITOP call the first two. The code for Redis's dumps and RDB files calls the others.
Values may have megabytes, so the loops take eight bytes at a time where they can.

The twin `eraft._pure.kv.bulk_ops` documents the interface.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport uint64_t
from libc.string cimport memcpy, memset

cdef extern from * nogil:
    int __builtin_popcountll(uint64_t number)

cdef enum:
    WORD_BYTES = 8
    # The format of LibLZF, which the twin's `decompress` describes.
    LITERAL = 32
    LONG = 7
    SHORTEST = 2

cdef uint64_t POLYNOMIAL = 0x95AC9329AC4BC9B5ULL
cdef uint64_t[8][256] _crcs


cdef void _fill_crcs() noexcept:
    """Fill the tables: `_crcs[i][byte]` is the CRC of that byte followed by i zero bytes."""
    cdef uint64_t crc
    cdef int byte, i
    for byte in range(256):
        crc = <uint64_t>byte
        for _ in range(8):
            crc = crc >> 1 ^ (POLYNOMIAL if crc & 1 else 0)
        _crcs[0][byte] = crc
    for byte in range(256):
        for i in range(1, 8):
            crc = _crcs[i - 1][byte]
            _crcs[i][byte] = _crcs[0][crc & 255] ^ crc >> 8

_fill_crcs()


def count_bits(bytes value not None):
    cdef const char *pos = PyBytes_AS_STRING(value)
    cdef Py_ssize_t left = PyBytes_GET_SIZE(value)
    cdef uint64_t word
    cdef Py_ssize_t count = 0
    while left >= WORD_BYTES:
        memcpy(&word, pos, WORD_BYTES)
        count += __builtin_popcountll(word)
        pos += WORD_BYTES
        left -= WORD_BYTES
    word = 0
    memcpy(&word, pos, <size_t>left)
    return count + __builtin_popcountll(word)


cdef inline uint64_t _combined(char operation, uint64_t one, uint64_t other) noexcept nogil:
    """Combine two words. `operation` is the first letter of AND, OR or XOR."""
    if operation == b"A":
        return one & other
    return one | other if operation == b"O" else one ^ other


cdef void _combine(char operation, char *pos, const char *other, Py_ssize_t left) noexcept nogil:
    """Combine `left` bytes at `pos`, in place, with those at `other`."""
    cdef uint64_t one, another
    while left >= WORD_BYTES:
        memcpy(&one, pos, WORD_BYTES)
        memcpy(&another, other, WORD_BYTES)
        one = _combined(operation, one, another)
        memcpy(pos, &one, WORD_BYTES)
        pos += WORD_BYTES
        other += WORD_BYTES
        left -= WORD_BYTES
    one = another = 0
    memcpy(&one, pos, <size_t>left)
    memcpy(&another, other, <size_t>left)
    one = _combined(operation, one, another)
    memcpy(pos, &one, <size_t>left)


def combine_bits(bytes operation not None, values):
    cdef tuple found = tuple(values)
    cdef bytes value
    cdef bytes result
    cdef Py_ssize_t size
    cdef Py_ssize_t longest = 0
    cdef char *pos
    if operation not in (b"AND", b"OR", b"XOR") or not found:
        raise ValueError(f"{operation!r} of {len(found)} values")
    for value in found:
        longest = max(longest, len(value))
    result = PyBytes_FromStringAndSize(NULL, longest)
    pos = PyBytes_AS_STRING(result)
    size = len(<bytes>found[0])
    memcpy(pos, PyBytes_AS_STRING(<bytes>found[0]), <size_t>size)
    memset(pos + size, 0, <size_t>(longest - size))
    for value in found[1:]:
        size = len(value)
        _combine(operation[0], pos, PyBytes_AS_STRING(value), size)
        # A shorter value counts as padded with zeros, and those change the result only for AND.
        if operation == b"AND":
            memset(pos + size, 0, <size_t>(longest - size))
    return result


def crc64(bytes data not None, uint64_t crc=0):
    cdef const unsigned char *pos = <const unsigned char *>PyBytes_AS_STRING(data)
    cdef Py_ssize_t left = PyBytes_GET_SIZE(data)
    cdef uint64_t word
    while left >= WORD_BYTES:
        memcpy(&word, pos, WORD_BYTES)
        word ^= crc
        crc = (
            _crcs[7][word & 255] ^ _crcs[6][word >> 8 & 255] ^ _crcs[5][word >> 16 & 255]
            ^ _crcs[4][word >> 24 & 255] ^ _crcs[3][word >> 32 & 255] ^ _crcs[2][word >> 40 & 255]
            ^ _crcs[1][word >> 48 & 255] ^ _crcs[0][word >> 56]
        )
        pos += WORD_BYTES
        left -= WORD_BYTES
    while left:
        crc = _crcs[0][(crc ^ pos[0]) & 255] ^ crc >> 8
        pos += 1
        left -= 1
    return crc


cdef bint _decompress(
    const unsigned char *pos, const unsigned char *end, char *found, Py_ssize_t size
) noexcept nogil:
    """Decompress into `found`; return whether the data is valid and yields exactly `size` bytes."""
    cdef Py_ssize_t done = 0
    cdef Py_ssize_t length, distance, start, step
    cdef unsigned char head
    while pos < end:
        head = pos[0]
        pos += 1
        if head < LITERAL:
            length = head + 1
            if end - pos < length or size - done < length:
                return False
            memcpy(found + done, pos, <size_t>length)
            pos += length
            done += length
            continue
        length = (head >> 5) + SHORTEST
        if length == LONG + SHORTEST and pos < end:
            length += pos[0]
            pos += 1
        if pos == end:
            return False
        distance = ((head % LITERAL) << 8) + pos[0] + 1
        pos += 1
        if distance > done or size - done < length:
            return False
        start = done - distance
        while length:  # a back reference may overlap its own output
            step = min(done - start, length)
            memcpy(found + done, found + start, <size_t>step)
            done += step
            length -= step
    return done == size


def decompress(bytes data not None, Py_ssize_t size_bytes):
    cdef bytes found = PyBytes_FromStringAndSize(NULL, size_bytes)
    cdef const unsigned char *pos = <const unsigned char *>PyBytes_AS_STRING(data)
    if not _decompress(
        pos, pos + PyBytes_GET_SIZE(data), PyBytes_AS_STRING(found), size_bytes
    ):
        raise ValueError("damaged compressed data")
    return found
