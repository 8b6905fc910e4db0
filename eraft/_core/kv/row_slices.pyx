"""Loops over many rows at once, which would be slow in the interpreter.

Scans of the keyspace (`eraft.shardkv.scan`) take rows in slices, and filter them as lists.
`eraft.storage` calls `note_lengths` and `note_matches` on changed rows, to keep track of the
longest collections and of the keys that monitoring looks for.

The twin `eraft._pure.kv.row_slices` documents the interface.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from libc.string cimport memcmp

from eraft._core.kv.row_codec_h cimport (
    ERAFT_ROW_HEADER_BYTES,
    eraft_row_expiry,
    eraft_row_value_at,
    eraft_row_version,
)

from eraft._core.kv.tree import count_elements
from eraft.errors import InvariantViolation

cdef extern from "<string.h>" nogil:
    void *memmem(const void *data, size_t size, const void *part, size_t part_size)

Pattern = tuple

cdef enum:
    ROOT_HEAD = 5  # its last byte is the size of the state
    PAGE_HEAD = 3
    TYPES = 8
    DELETED = TYPES  # the index in `by_type` of the patterns that match deleted keys too


def take(scan, Py_ssize_t max_rows, Py_ssize_t max_bytes):
    cdef list keys = []
    cdef list rows = []
    cdef bytes key, row
    cdef Py_ssize_t size_bytes = 0
    for key, row in scan:
        # A scan that has to pause yields the key at which it stands, without a row.
        if row is None:
            return keys, rows, size_bytes, key
        keys.append(key)
        rows.append(row)
        size_bytes += len(key) + len(row)
        if len(keys) >= max_rows or size_bytes >= max_bytes:
            break
    return keys, rows, size_bytes, None


def headers(list rows not None):
    cdef list flags = []
    cdef list expiries_ms = []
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


def note_lengths(
    dict rows not None, bytes prefix not None, dict floors not None, dict known not None
):
    cdef bytes key, row
    cdef const unsigned char *name
    cdef Py_ssize_t at = len(prefix)
    cdef Py_ssize_t items, floor
    # -1 stands for all buckets without floors of their own. The twin explains floors.
    cdef list others = floors.get(-1)
    cdef bint has_floor[TYPES]
    cdef int number
    for number in range(TYPES):
        has_floor[number] = others[number] != 0
    for key, row in rows.items():
        name = key
        if len(key) < at + 2 or memcmp(name, <const char *>prefix, at):
            continue
        number = row[0] % TYPES if row else 0
        if not (row and has_floor[number]):
            if known:
                known.pop(key, None)
            continue
        floor = (<list?>floors.get(name[at] << 8 | name[at + 1], others))[number]
        items = _count_items(row)
        if items >= floor or key in known:
            known[key] = items, number, eraft_row_version(row)


cdef Py_ssize_t _count_items(bytes row) except -1:
    """Return the number of items of the tree whose root is in this row."""
    cdef const unsigned char *pos = row
    cdef Py_ssize_t page = eraft_row_value_at(pos) + ROOT_HEAD
    if page <= len(row):
        page += pos[page - 1]
    if page + PAGE_HEAD > len(row):
        raise InvariantViolation(f"a root of {len(row)} bytes is cut off")
    # A page begins with its height. For a leaf, the next two bytes are the count.
    return count_elements(row[page:]) if pos[page] else pos[page + 1] << 8 | pos[page + 2]


def note_matches(
    dict rows not None, bytes prefix not None, list patterns not None, Py_ssize_t limit
):
    cdef bytes key, row
    cdef tuple pattern
    cdef list of_type
    cdef list by_type = [[] for _ in range(TYPES + 1)]
    cdef Py_ssize_t at = len(prefix)
    # The twin's `Pattern` names the five fields of a pattern.
    for pattern in patterns:
        by_type[<int?>pattern[0] & TYPES - 1].append(pattern)
        if pattern[3]:
            by_type[DELETED].append(pattern)
    for key, row in rows.items():
        if row is not None and not row:
            continue
        of_type = <list>by_type[DELETED if row is None else <unsigned char>row[0] % TYPES]
        if not of_type or len(key) < at or memcmp(<const char *>key, <const char *>prefix, at):
            continue
        for pattern in of_type:
            if _has_text(key, pattern[1], pattern[2]) and len(<dict?>pattern[4]) < limit:
                pattern[4][key] = None


cdef inline bint _has_text(bytes key, bytes text, bint anywhere) noexcept:
    cdef Py_ssize_t size = PyBytes_GET_SIZE(text)
    cdef Py_ssize_t before = PyBytes_GET_SIZE(key) - size
    cdef const char *name = PyBytes_AS_STRING(key)
    if before < 0:
        return False
    if anywhere:
        return memmem(name, <size_t>(before + size), PyBytes_AS_STRING(text), <size_t>size) != NULL
    return not memcmp(name + before, PyBytes_AS_STRING(text), <size_t>size)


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
