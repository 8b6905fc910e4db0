"""The table of compiled handlers."""

from cpython.bytes cimport PyBytes_AS_STRING
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcmp

from eraft._core.wire.resp_h cimport eraft_read_length
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk

cdef enum:
    MAX_ARGS = 1024

ctypedef object (*Handler)(Key key, const Bulk *args, int count)


cdef struct Command:
    Bulk name
    # The first 8 bytes of the name, which choose its chain in the hash table.
    uint64_t head
    int min_args
    int max_args
    Handler function
    # Whether argument 1 is a key.
    bint keyed
    # The next command with the same hash, or NULL.
    const Command *next


cdef const Command *find_command(const Bulk *args, int count) noexcept
cdef int register(bytes name, int min_args, int max_args, Handler function, bint keyed=*) except -1
cdef int register_fallback(bytes name, int min_args, int max_args, Handler function) except -1
cdef uint64_t read_positive(const Bulk *text, Py_ssize_t digits) except 0
cdef int64_t read_integer(const Bulk *text) except? -1


cdef inline bint is_word(const Bulk *arg, bytes word) noexcept:
    return arg.size == len(word) and not memcmp(arg.data, PyBytes_AS_STRING(word), <size_t>arg.size)


cdef inline const unsigned char *read_args(
    const unsigned char *pos, const unsigned char *end, Bulk *args, int *count
) noexcept:
    """Point `args` to the arguments of an encoded command, and return where the command ends.

    Return NULL if it is malformed, or has fewer than 2 or more than MAX_ARGS arguments.
    """
    cdef int64_t number = 0, size = 0
    cdef int i
    if pos[0] != b"*":
        return NULL
    pos = eraft_read_length(pos + 1, end, &number)
    if pos == NULL or not 2 <= number <= MAX_ARGS:
        return NULL
    count[0] = <int>number
    for i in range(<int>number):
        if pos >= end or pos[0] != b"$":
            return NULL
        pos = eraft_read_length(pos + 1, end, &size)
        if pos == NULL or end - pos - 2 < size or memcmp(pos + size, b"\r\n", 2) != 0:
            return NULL
        args[i].data = pos
        args[i].size = size
        pos += size + 2
    return pos
