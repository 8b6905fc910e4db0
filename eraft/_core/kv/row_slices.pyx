"""Compiled twin of `eraft._pure.kv.row_slices`, which has the documentation."""

from eraft._core.kv.row_codec_h cimport ERAFT_ROW_HEADER_BYTES, eraft_row_expiry

from eraft.errors import InvariantViolation


def take(scan, Py_ssize_t max_rows, Py_ssize_t max_bytes):
    cdef list keys = [], rows = []
    cdef bytes key, row
    cdef Py_ssize_t size_bytes = 0
    for key, row in scan:
        if row is None:
            return keys, rows, size_bytes, key
        keys.append(key)
        rows.append(row)
        size_bytes += len(key) + len(row)
        if len(keys) >= max_rows or size_bytes >= max_bytes:
            break
    return keys, rows, size_bytes, None


def headers(list rows not None):
    cdef list flags = [], expiries_ms = []
    cdef bytes row
    cdef const unsigned char *header
    for row in rows:
        if len(row) < ERAFT_ROW_HEADER_BYTES:
            raise InvariantViolation(
                f"a row has at least {<int>ERAFT_ROW_HEADER_BYTES} bytes, not {len(row)}"
            )
        header = row
        flags.append(header[0])
        expiries_ms.append(eraft_row_expiry(header))
    return flags, expiries_ms


def tails(list keys not None, Py_ssize_t offset):
    cdef bytes key
    cdef list found = []
    if offset < 0:
        raise ValueError(f"the offset {offset} is negative")
    for key in keys:
        found.append((<const char *>key)[offset:len(key)] if offset < len(key) else b"")
    return found


def with_prefix(list keys not None, bytes prefix not None):
    return [key for key in keys if (<bytes?>key).startswith(prefix)]
