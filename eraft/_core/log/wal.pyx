"""The encoding and checking of the write-ahead log's records.

`eraft.storage` calls `encode_record` for each sync, and `scan` when it recovers or reads the log.
Every logged byte passes through here, so a record is built in one buffer, with one copy of each
payload.

The twin `eraft._pure.log.wal` documents the interface and the format.
"""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy, memset

from eraft._core.wire.checksum_h cimport eraft_checksum_init, eraft_crc32

GROUP_STATE = 1
HARD_STATE = 2
ENTRIES = 3
NODE = 4
CHECKPOINT = 5
COMPACT = 6
TOMBSTONE = 7
COPY = 8

cdef enum:
    _VALID = 0
    _EMPTY = 1
    _BAD_HEADER = 2
    _BAD_BODY = 3
    _BAD_ITEMS = 4
    _HEADER_BYTES = 48
    _ITEM_BYTES = 17
    _ALIGN = 8

eraft_checksum_init()

VALID = _VALID
EMPTY = _EMPTY
BAD_HEADER = _BAD_HEADER
BAD_BODY = _BAD_BODY
BAD_ITEMS = _BAD_ITEMS

RECORD_HEADER_BYTES = _HEADER_BYTES
ITEM_HEADER_BYTES = _ITEM_BYTES
RECORD_ALIGN_BYTES = _ALIGN
SALT_OFFSET = 40

cdef packed struct Header:
    uint32_t checksum
    uint32_t body_checksum
    uint32_t length
    uint32_t count
    uint64_t sequence
    uint64_t position
    uint64_t durable
    uint64_t salt

cdef packed struct ItemHeader:
    uint32_t gid
    uint8_t kind
    uint64_t first_index
    uint32_t length


cdef uint32_t _checksum(const char *data, size_t size, uint64_t salt) noexcept:
    cdef uint32_t seed = <uint32_t>(salt ^ (salt >> 32))
    return eraft_crc32(seed, <const unsigned char *>data, size)


cdef Py_ssize_t _padded(Py_ssize_t size) noexcept:
    return (size + _ALIGN - 1) & ~<Py_ssize_t>(_ALIGN - 1)


cdef Py_ssize_t _record_size(items) except -1:
    cdef Py_ssize_t size = _HEADER_BYTES
    for item in items:
        size += _ITEM_BYTES + len(item[3])
    return _padded(size)


cpdef record_size(items):
    return _record_size(items)


cpdef bytes encode_record(
    uint64_t salt, uint64_t segment_seq, uint64_t position, uint64_t durable_position, items
):
    cdef Py_ssize_t size = _record_size(items)
    cdef bytes record = PyBytes_FromStringAndSize(NULL, size)
    cdef char *start = PyBytes_AS_STRING(record)
    cdef Py_ssize_t pos = _HEADER_BYTES
    cdef Py_buffer view
    cdef Header header
    cdef ItemHeader item
    cdef object payload
    for gid, kind, first_index, payload in items:
        PyObject_GetBuffer(payload, &view, PyBUF_SIMPLE)
        try:
            item.gid = gid
            item.kind = kind
            item.first_index = first_index
            if view.len > 0xFFFFFFFF or pos + _ITEM_BYTES + view.len > size:
                raise OverflowError("an item is larger than a record can hold")
            item.length = <uint32_t>view.len
            memcpy(start + pos, &item, _ITEM_BYTES)
            memcpy(start + pos + _ITEM_BYTES, view.buf, view.len)
            pos += _ITEM_BYTES + view.len
        finally:
            PyBuffer_Release(&view)
    memset(start + pos, 0, size - pos)
    if pos - _HEADER_BYTES > 0xFFFFFFFF:
        raise OverflowError("the items are larger than a record can hold")
    header.length = <uint32_t>(pos - _HEADER_BYTES)
    header.body_checksum = _checksum(start + _HEADER_BYTES, header.length, salt)
    header.count = len(items)
    header.sequence = segment_seq
    header.position = position
    header.durable = durable_position
    header.salt = salt
    # The checksum covers the header behind its own four bytes.
    header.checksum = _checksum(<char *>&header + 4, _HEADER_BYTES - 4, salt)
    memcpy(start, &header, _HEADER_BYTES)
    return record


def scan(buffer, Py_ssize_t offset, uint64_t salt, uint64_t segment_seq):
    cdef Py_buffer view
    if offset < 0:
        raise ValueError("the offset is negative")
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    try:
        return _scan(<const char *>view.buf, view.len, offset, salt, segment_seq)
    finally:
        PyBuffer_Release(&view)


cdef tuple _bad(int status, Py_ssize_t offset):
    return status, 0, 0, [], offset


cdef tuple _scan(
    const char *data, Py_ssize_t size, Py_ssize_t offset, uint64_t salt, uint64_t segment_seq
):
    cdef Header header
    cdef const char *body
    cdef Py_ssize_t pos
    cdef bint empty = True
    cdef list items
    if size - offset < _HEADER_BYTES:
        return _bad(_EMPTY, offset)
    memcpy(&header, data + offset, _HEADER_BYTES)
    for pos in range(_HEADER_BYTES):
        if data[offset + pos] != 0:
            empty = False
            break
    if empty:
        return _bad(_EMPTY, offset)
    if (
        header.salt != salt
        or header.sequence != segment_seq
        or header.checksum != _checksum(<char *>&header + 4, _HEADER_BYTES - 4, salt)
        or <Py_ssize_t>header.length > size - offset - _HEADER_BYTES
    ):
        return _bad(_BAD_HEADER, offset)
    body = data + offset + _HEADER_BYTES
    if _checksum(body, header.length, salt) != header.body_checksum:
        # The header has passed its own checksum, so its positions can be trusted.
        return _BAD_BODY, header.position, header.durable, [], offset
    items = _items(body, header.length, header.count)
    if items is None:
        return _bad(_BAD_ITEMS, offset)
    return (
        _VALID, header.position, header.durable, items,
        offset + _HEADER_BYTES + _padded(header.length),
    )


cdef list _items(const char *body, Py_ssize_t size, uint32_t count):
    cdef list items = []
    cdef Py_ssize_t offset = 0
    cdef ItemHeader item
    cdef uint32_t _
    for _ in range(count):
        if offset + _ITEM_BYTES > size:
            return None
        memcpy(&item, body + offset, _ITEM_BYTES)
        offset += _ITEM_BYTES
        if <Py_ssize_t>item.length > size - offset:
            return None
        items.append((
            item.gid, item.kind, item.first_index,
            PyBytes_FromStringAndSize(body + offset, item.length),
        ))
        offset += item.length
    return items if offset == size else None
