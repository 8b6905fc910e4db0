"""Replies to fast-path reads such as GET, EXISTS and TTL, encoded straight from their rows.

`connection_input`, `relayed` and the node's slower reads call `encode` with the rows that they have
found. One pass checks the rows and bounds the size of the replies. A second pass writes them, so
each value is copied only once.

The twin `eraft._pure.client.fast_reads` documents the interface.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_Check, PyBytes_GET_SIZE
from cpython.ref cimport Py_DECREF, PyObject
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcpy, strlen

from eraft._core.wire.resp_h cimport ERAFT_LINE_BYTES, eraft_write_bulk, eraft_write_number
from eraft._core.kv.row_codec cimport check_row
from eraft._core.kv.row_codec_h cimport ERAFT_ROW_HEADER_BYTES, eraft_row_expiry
from eraft._shared.pending_replies cimport Counts

from eraft._core.wire.reply import encode_null
from eraft.fast_syntax import ReplyShape

cdef extern from "Python.h":
    PyObject *_new_bytes "PyBytes_FromStringAndSize"(const char *, Py_ssize_t) except NULL
    int _PyBytes_Resize(PyObject **data, Py_ssize_t size) except -1
    char *_start_of "PyBytes_AS_STRING"(PyObject *data)

cdef enum:
    KIND = 0xFF
    TYPE_BITS = 15

cdef int VALUE = ReplyShape.VALUE
cdef int EXISTS = ReplyShape.EXISTS
cdef int LENGTH = ReplyShape.LENGTH
cdef int TYPE = ReplyShape.TYPE
cdef int TTL = ReplyShape.TTL
cdef int PTTL = ReplyShape.PTTL
cdef int EXPIRETIME = ReplyShape.EXPIRETIME
cdef int PEXPIRETIME = ReplyShape.PEXPIRETIME
cdef int RANGE = ReplyShape.RANGE
cdef int VALUES = ReplyShape.VALUES
cdef int COUNT = ReplyShape.COUNT


cpdef Py_ssize_t count_replies(int64_t shape, Py_ssize_t keys) noexcept:
    return 1 if shape == VALUES or shape == COUNT else keys

cdef enum Outcome:
    FOUND
    MISSING
    # The key has expired by now, but not yet by the log's clock. The read has to wait for that.
    BEHIND
    # The row has further fields, or is not the string that the read needs. Python has to answer.
    OTHER

cdef struct Found:
    # The fields of a key; the value is NULL if there is no such key.
    const char *value
    Py_ssize_t size
    uint64_t expiry_ms


cdef Outcome _find(
    object row, uint64_t clock_ms, uint64_t now_ms, bint any_type, Found *found
) except *:
    """Decode a row into `found`. Without `any_type`, only a string in one row is accepted."""
    cdef const unsigned char *pos
    found.value = NULL
    found.size = 0
    if row is None:
        return MISSING
    if not PyBytes_Check(row):
        raise TypeError(f"a row is bytes, not {type(row).__name__}")
    pos = <const unsigned char *>PyBytes_AS_STRING(row)
    # The first byte is 0 for a string in one row. Its lower four bits describe any other value, and
    # the upper four announce further fields. An empty row is left for `check_row` to reject.
    if PyBytes_GET_SIZE(row) and pos[0] > (TYPE_BITS if any_type else 0):
        return OTHER
    check_row(pos, PyBytes_GET_SIZE(row))
    found.expiry_ms = eraft_row_expiry(pos)
    if found.expiry_ms != 0 and found.expiry_ms <= clock_ms:
        return MISSING
    if found.expiry_ms != 0 and found.expiry_ms <= now_ms:
        return BEHIND
    found.value = <const char *>pos + ERAFT_ROW_HEADER_BYTES
    found.size = PyBytes_GET_SIZE(row) - ERAFT_ROW_HEADER_BYTES
    return FOUND


cdef inline unsigned char *_write_text(unsigned char *pos, const char *text) noexcept:
    cdef size_t size = strlen(text)
    memcpy(pos, text, size)
    return pos + size


cdef inline unsigned char *_write_left(
    unsigned char *pos, const Found *found, uint64_t since_ms, uint64_t scale
) noexcept:
    """Write the time from `since_ms` to the expiry time, rounded.

    As in Redis, the reply is -2 for a missing key, and -1 for a key that does not expire.
    """
    if found.value == NULL:
        return eraft_write_number(pos, b":", 2, True)
    if found.expiry_ms == 0:
        return eraft_write_number(pos, b":", 1, True)
    return eraft_write_number(
        pos, b":", (found.expiry_ms - since_ms + scale // 2) // scale, False
    )


cdef inline unsigned char *_write_range(
    unsigned char *pos, const Found *found, int64_t start, int64_t end
) noexcept:
    """Write the value from start to end, both inclusive; negative ones count from its end."""
    if start < 0 and end < 0 and start > end:
        return eraft_write_bulk(pos, b"", 0)
    start = max(start + found.size, 0) if start < 0 else start
    end = min((max(end + found.size, 0) if end < 0 else end) + 1, found.size)
    if start >= end:
        return eraft_write_bulk(pos, b"", 0)
    return eraft_write_bulk(pos, found.value + start, <size_t>(end - start))


cdef unsigned char *_write(
    unsigned char *pos, int64_t shape, const Found *found, uint64_t now_ms, const char *null
) noexcept:
    """Write the reply to a key; return where it ends."""
    cdef int kind = shape & KIND
    if kind == VALUE or kind == VALUES:
        if found.value == NULL:
            return _write_text(pos, null)
        return eraft_write_bulk(pos, found.value, <size_t>found.size)
    if kind == EXISTS:
        return eraft_write_number(pos, b":", found.value != NULL, False)
    if kind == LENGTH:
        return eraft_write_number(pos, b":", <uint64_t>found.size, False)
    if kind == TYPE:
        return _write_text(pos, b"+none\r\n" if found.value == NULL else b"+string\r\n")
    if kind == TTL:
        return _write_left(pos, found, now_ms, 1000)
    if kind == PTTL:
        return _write_left(pos, found, now_ms, 1)
    if kind == EXPIRETIME:
        return _write_left(pos, found, 0, 1000)
    if kind == PEXPIRETIME:
        return _write_left(pos, found, 0, 1)
    # A range: its start is a signed number in 24 bits, and its end is above them.
    return _write_range(pos, found, shape << 32 >> 40, shape >> 32)


cpdef bytes encode(
    list rows, Py_ssize_t start, Py_ssize_t stop, int64_t shape,
    uint64_t clock_ms, uint64_t now_ms, int protocol, Counts counts
):
    cdef int kind = shape & KIND
    cdef bint has_values = kind == VALUE or kind == VALUES or kind == RANGE
    cdef bint any_type = not (has_values or kind == LENGTH or kind == TYPE)
    cdef bytes null = encode_null(protocol)
    cdef Found found
    cdef Outcome outcome
    cdef PyObject *made
    cdef unsigned char *pos
    cdef Py_ssize_t i
    cdef Py_ssize_t hits = 0
    cdef Py_ssize_t limit_bytes = ERAFT_LINE_BYTES
    if not 0 <= start <= stop <= len(rows):
        raise ValueError(f"rows {start} to {stop} of {len(rows)}")
    if not VALUE <= kind <= COUNT:
        raise ValueError(f"no shape {kind}")
    for i in range(start, stop):
        outcome = _find(rows[i], clock_ms, now_ms, any_type, &found)
        if outcome == BEHIND:
            return None
        if outcome == OTHER:
            return b""
        if outcome == FOUND:
            hits += 1
        limit_bytes += ERAFT_LINE_BYTES + (found.size + 2 if has_values else 0)
    made = _new_bytes(NULL, limit_bytes)
    pos = <unsigned char *>_start_of(made)
    if kind == COUNT:
        pos = eraft_write_number(pos, b":", <uint64_t>hits, False)
    else:
        if kind == VALUES:
            pos = eraft_write_number(pos, b"*", <uint64_t>(stop - start), False)
        for i in range(start, stop):
            _find(rows[i], clock_ms, now_ms, any_type, &found)
            pos = _write(pos, shape, &found, max(clock_ms, now_ms), PyBytes_AS_STRING(null))
    counts.hits += hits
    counts.misses += stop - start - hits
    return _cut(made, pos - <unsigned char *>_start_of(made))


cdef bytes _cut(PyObject *made, Py_ssize_t size):
    """Shrink a new `bytes` to its used size, and take over the caller's reference to it."""
    _PyBytes_Resize(&made, size)
    data = <bytes>made
    Py_DECREF(data)
    return data
