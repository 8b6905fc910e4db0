"""The encoding of row keys and rows, and the digest of their changes, for callers in Python.

`eraft.shardkv` and `eraft.storage` call these functions for each row that they handle. Compiled
modules use the same code inline, from row_codec.pxd. `sorted_rows` orders the overlay for scans and
for writes to RocksDB.

The twin `eraft._pure.kv.row_codec` documents the interface and the formats.
"""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport (
    PyBytes_AS_STRING, PyBytes_Check, PyBytes_FromStringAndSize, PyBytes_GET_SIZE,
)
from cpython.dict cimport PyDict_Next
from cpython.mem cimport PyMem_Free, PyMem_Malloc
from cpython.ref cimport PyObject
from libc.stdint cimport uint32_t, uint64_t
from libc.stdlib cimport qsort
from libc.string cimport memcmp, memcpy, memset

from eraft._core.wire.checksum_h cimport eraft_bucket, eraft_checksum_init
from eraft._core.kv.row_codec_h cimport (
    ERAFT_GENERATION_BYTES,
    ERAFT_ROW_FIELD_BYTES,
    ERAFT_ROW_HEADER_BYTES,
    eraft_row_expiry,
    eraft_row_value_at,
    eraft_row_version,
    eraft_update_row_header,
)

from eraft.errors import InvariantViolation

cdef extern from "Python.h" nogil:
    const unsigned char *_data "(const unsigned char *)PyBytes_AS_STRING"(PyObject *text)
    Py_ssize_t _size "PyBytes_GET_SIZE"(PyObject *text)

cdef extern from * nogil:
    uint64_t __builtin_bswap64(uint64_t number)

eraft_checksum_init()

ROW_HEADER_BYTES = ERAFT_ROW_HEADER_BYTES
FIELD_BYTES = ERAFT_ROW_FIELD_BYTES


def data_key(bytes prefix not None, key):
    cdef Py_buffer view
    PyObject_GetBuffer(key, &view, PyBUF_SIMPLE)
    try:
        return new_key(
            prefix, eraft_bucket(<const unsigned char *>view.buf, <size_t>view.len),
            <const unsigned char *>view.buf, view.len,
        )
    finally:
        PyBuffer_Release(&view)


def encode_row(uint64_t version, uint64_t expiry_ms, value):
    cdef Py_buffer view
    PyObject_GetBuffer(value, &view, PyBUF_SIMPLE)
    try:
        return new_row(version, expiry_ms, view.buf, view.len)
    finally:
        PyBuffer_Release(&view)


cdef int _check_header(Py_ssize_t size) except -1:
    if size < ERAFT_ROW_HEADER_BYTES:
        raise InvariantViolation(f"a row has at least {ROW_HEADER_BYTES} bytes, not {size}")
    return 0


cdef Py_ssize_t check_row(const unsigned char *row, Py_ssize_t size) except -1:
    """Return where the value begins; InvariantViolation if this is no row."""
    cdef Py_ssize_t start
    _check_header(size)
    start = <Py_ssize_t>eraft_row_value_at(row)
    if size < start:
        raise InvariantViolation(f"a row of these flags has at least {start} bytes, not {size}")
    return start


def value_at(unsigned char flags):
    return eraft_row_value_at(&flags)


def decode_header(row):
    cdef Py_buffer view
    cdef const unsigned char *pos
    PyObject_GetBuffer(row, &view, PyBUF_SIMPLE)
    try:
        pos = <const unsigned char *>view.buf
        _check_header(view.len)
        return pos[0], eraft_row_version(pos), eraft_row_expiry(pos)
    finally:
        PyBuffer_Release(&view)


def decode_row(row):
    cdef Py_buffer view
    cdef const unsigned char *pos
    cdef Py_ssize_t start
    PyObject_GetBuffer(row, &view, PyBUF_SIMPLE)
    try:
        pos = <const unsigned char *>view.buf
        start = check_row(pos, view.len)
        return eraft_row_version(pos), eraft_row_expiry(pos), PyBytes_FromStringAndSize(
            <const char *>pos + start, view.len - start
        )
    finally:
        PyBuffer_Release(&view)


def patch_row(bytes row not None, uint64_t version, uint64_t expiry_ms, Py_ssize_t offset, patch):
    cdef Py_buffer view
    cdef const char *value = PyBytes_AS_STRING(row)
    cdef Py_ssize_t size = PyBytes_GET_SIZE(row)
    cdef Py_ssize_t start = check_row(<const unsigned char *>value, size)
    cdef Py_ssize_t end
    cdef bytes patched
    cdef unsigned char *pos
    if offset < 0:
        raise ValueError(f"a patch at offset {offset}")
    value += start
    size -= start
    PyObject_GetBuffer(patch, &view, PyBUF_SIMPLE)
    try:
        end = offset + view.len
        patched = PyBytes_FromStringAndSize(NULL, start + max(size, end))
        pos = <unsigned char *>PyBytes_AS_STRING(patched)
        memcpy(pos, value - start, <size_t>start)
        eraft_update_row_header(pos, version, expiry_ms)
        pos += start
        memcpy(pos, value, <size_t>min(size, offset))
        if offset > size:
            memset(pos + size, 0, <size_t>(offset - size))
        memcpy(pos + offset, view.buf, <size_t>view.len)
        if end < size:
            memcpy(pos + end, value + end, <size_t>(size - end))
        return patched
    finally:
        PyBuffer_Release(&view)


def digest_change(uint32_t digest, bytes key not None, bytes row):
    if PyBytes_GET_SIZE(key) < ERAFT_GENERATION_BYTES:
        raise ValueError(f"a key begins with a generation, but it has only {len(key)} bytes")
    return digest_row(digest, key, row)


cdef struct SortedRow:
    # The first 16 bytes of the key as numbers: few comparisons need more.
    uint64_t[2] start
    PyObject *key
    PyObject *row


cdef inline int _order(
    const unsigned char *a, Py_ssize_t a_size, const unsigned char *b, Py_ssize_t b_size
) noexcept nogil:
    cdef int order = memcmp(a, b, <size_t>min(a_size, b_size))
    return order if order else (a_size > b_size) - (a_size < b_size)


cdef int _compare(const void *one, const void *other) noexcept nogil:
    """Compare two rows whose keys begin with the same 8 bytes."""
    cdef const SortedRow *a = <const SortedRow *>one
    cdef const SortedRow *b = <const SortedRow *>other
    if a.start[1] != b.start[1]:
        return -1 if a.start[1] < b.start[1] else 1
    return _order(_data(a.key), _size(a.key), _data(b.key), _size(b.key))


cdef void _sort_by_byte(
    const SortedRow *rows, SortedRow *target, Py_ssize_t count, int shift
) noexcept nogil:
    """Copy the rows to `target`, stably sorted by one byte of their keys: a counting sort."""
    cdef Py_ssize_t[257] offsets
    cdef Py_ssize_t i, byte
    memset(offsets, 0, sizeof(offsets))
    for i in range(count):
        offsets[<unsigned char>(rows[i].start[0] >> shift) + 1] += 1
    for byte in range(256):
        offsets[byte + 1] += offsets[byte]
    for i in range(count):
        byte = <unsigned char>(rows[i].start[0] >> shift)
        target[offsets[byte]] = rows[i]
        offsets[byte] += 1


cdef SortedRow *_sort(SortedRow *rows, SortedRow *spare, Py_ssize_t count) noexcept nogil:
    """Sort the rows, and return which of the two arrays has them.

    A radix sort of the first 8 bytes, in which nearly all keys differ, leaves little to compare.
    """
    cdef uint64_t differing = 0
    cdef Py_ssize_t i
    cdef Py_ssize_t first = 0
    cdef int shift
    for i in range(count):
        differing |= rows[i].start[0] ^ rows[0].start[0]
    for shift in range(0, 64, 8):
        if <unsigned char>(differing >> shift):
            _sort_by_byte(rows, spare, count, shift)
            rows, spare = spare, rows
    for i in range(1, count + 1):
        if i == count or rows[i].start[0] != rows[first].start[0]:
            if i - first > 1:
                qsort(rows + first, <size_t>(i - first), sizeof(SortedRow), _compare)
            first = i
    return rows


def sorted_rows(dict rows not None, bytes start not None=b"", bytes end=None):
    cdef Py_ssize_t pos = 0
    cdef Py_ssize_t count = 0
    cdef Py_ssize_t i
    # The array has twice the room, because `_sort` needs a spare one behind the rows.
    cdef SortedRow *found = <SortedRow *>PyMem_Malloc(2 * <size_t>len(rows) * sizeof(SortedRow))
    cdef SortedRow *ordered
    cdef const unsigned char *first = <const unsigned char *>PyBytes_AS_STRING(start)
    cdef Py_ssize_t first_size = PyBytes_GET_SIZE(start)
    cdef const unsigned char *last = NULL
    cdef Py_ssize_t last_size = 0
    cdef PyObject *key = NULL
    cdef PyObject *row = NULL
    if found == NULL:
        raise MemoryError
    if end is not None:
        last, last_size = <const unsigned char *>PyBytes_AS_STRING(end), PyBytes_GET_SIZE(end)
    try:
        while PyDict_Next(rows, &pos, &key, &row):
            if not PyBytes_Check(<object>key):
                raise TypeError(f"a key is bytes, not {type(<object>key).__name__}")
            if first_size and _order(_data(key), _size(key), first, first_size) < 0:
                continue
            if last != NULL and _order(_data(key), _size(key), last, last_size) >= 0:
                continue
            memset(found[count].start, 0, 16)
            memcpy(found[count].start, _data(key), <size_t>min(_size(key), 16))
            found[count].start[0] = __builtin_bswap64(found[count].start[0])
            found[count].start[1] = __builtin_bswap64(found[count].start[1])
            found[count].key = key
            found[count].row = row
            count += 1
        ordered = _sort(found, found + count, count)
        return (
            [<object>ordered[i].key for i in range(count)],
            [<object>ordered[i].row for i in range(count)],
        )
    finally:
        PyMem_Free(found)
