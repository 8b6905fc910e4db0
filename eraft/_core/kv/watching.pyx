"""The versions of watched keys, for the usual case: a few small keys, which stay the same.

The relay's scanner calls `watch` for a WATCH, and `are_present` before it admits a transaction.
The handler of that transaction calls `are_unchanged`. All other cases are left to
`eraft.shardkv.watching`, which has the rules and the encoding: the epoch, and then each key with
its version.
"""

from libc.stdint cimport int64_t

from eraft._core.kv.handler_table cimport MAX_ARGS, read_args, read_integer
from eraft._core.kv.key_cursor cimport FIELD_EXPIRY, Key
from eraft._core.kv.row_codec cimport Bulk, begins_with, bulk_of, text_of
from eraft._core.kv.row_codec_h cimport ERAFT_KEY_HEADER_BYTES, eraft_row_version
from eraft._core.wire.reply cimport encode_command

from eraft import limits
from eraft._core.kv.key_cursor import SlowPath
from eraft._shared import absent_keys

cdef int _max_keys = limits.FAST_WATCHED_KEYS


cdef bytes watch(Key key, const Bulk *names, int count, bytes tag):
    """Return the encoded versions of these keys of a database, or raise SlowPath."""
    cdef list pairs = []
    cdef int i
    # An entry that is applied in part could change a key again, under the same version.
    if not 0 < count <= _max_keys or key._rows.partial:
        raise SlowPath
    for i in range(count):
        if not begins_with(&names[i], tag):
            raise SlowPath
        # A missing key gets a negative version: the complement of the applied index.
        version = _version(key, &names[i]) or ~_watch_absence(key)
        pairs.append(text_of(&names[i]))
        pairs.append(b"%d" % version)
    return encode_command([b"%d" % key.epoch_of(key._named_bucket), *pairs])


cdef bint are_present(const Bulk *watched, bytes tag) except -1:
    """Return whether a few watched keys are well-formed, of the database, and have versions."""
    cdef Bulk[MAX_ARGS] array
    cdef int count = _read(watched, array)
    cdef int i
    try:
        for i in range(1, count, 2):
            if not begins_with(&array[i], tag) or read_integer(&array[i + 1]) < 0:
                return False
        return count > 0 and read_integer(&array[0]) >= 0
    except SlowPath:
        return False


cdef bint are_unchanged(Key key, const Bulk *watched) except -1:
    """Return whether the watched keys are certainly unchanged; or raise SlowPath.

    The cursor has to be at the key of their transaction, and it is moved.
    """
    cdef Bulk[MAX_ARGS] array
    cdef int count = _read(watched, array)
    cdef int i
    if not count or key.epoch_of is None:
        return False
    if read_integer(&array[0]) != key.epoch_of(key._named_bucket):
        return False
    for i in range(1, count, 2):
        # A key that was missing at the WATCH has a negative version, and is left to Python.
        if not 0 < read_integer(&array[i + 1]) == _version(key, &array[i]):
            return False
    return True


cdef int _read(const Bulk *watched, Bulk *array) noexcept:
    """Split encoded keys; return the number of items, or 0 if they are malformed or too many."""
    cdef const unsigned char *end = watched.data + watched.size
    cdef int count = 0
    if read_args(watched.data, end, array, &count) != end:
        return 0
    return count if count % 2 == 1 and 1 <= count // 2 <= _max_keys else 0


cdef int64_t _version(Key key, const Bulk *name) except? -1:
    """Return the index of the entry that changed a key last, and 0 if that does not exist."""
    key.move(name)
    if not key.owned:
        raise SlowPath
    if not key.find():
        return 0
    if 0 < key.expiry_ms <= key.now_ms:
        raise SlowPath
    key.read_row(FIELD_EXPIRY)
    return <int64_t>eraft_row_version(bulk_of(key._row).data)


cdef object _watch_absence(Key key):
    """Note deletions of the present key, which does not exist; return the applied index."""
    index = key._rows.applied()[0]
    hashed_key = key._row_key[:len(key._prefix) + ERAFT_KEY_HEADER_BYTES]
    absent_keys.watch(key._rows.key_index.absent, hashed_key, index)
    return index
