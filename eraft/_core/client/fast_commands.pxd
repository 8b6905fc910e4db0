"""The table of fast-path commands."""

from cpython.ref cimport PyObject
from libc.stdint cimport int64_t, uint64_t

from eraft._core.client.request_scanner cimport FAST_ARGS, Measure
from eraft._core.client.write_batch cimport WriteBatch

cdef enum:
    MAX_COMMANDS = 192
    MAX_OPTIONS = 64
    # The number of chains in the hash table: a power of two.
    HEADS = 256
    # As in eraft.fast_syntax.
    READ = 1
    WRITE = 2


cdef struct Word:
    const unsigned char *data
    Py_ssize_t size


cdef struct Option:
    # As eraft.fast_syntax.FastOption.
    Word word
    unsigned char value
    bint copies
    # The options that conflict with this one: bit i stands for option i of the command.
    uint64_t excludes


cdef struct FastCommand:
    # As eraft.fast_syntax.FastSyntax; `text` is the name as an object, which the table holds.
    Word name
    PyObject *text
    Word kinds
    Py_ssize_t repeats
    const Option *options
    int option_count
    int shape
    bint copies
    bint returns
    bint open
    bint whole
    PyObject *bounded
    # Whether one of its kinds is `v`.
    bint has_value
    int values
    int rights
    # The next command with the same hash, or NULL.
    const FastCommand *next


cdef struct Call:
    # A fast-path command that was sent; `key_at` has the indexes of its keys.
    const FastCommand *command
    int64_t shape
    bint copies
    bint extended
    bint is_inspected
    int keys
    unsigned char[FAST_ARGS] key_at


cdef bint may_be_logged(const Call *call) noexcept
cdef bint takes_whole(const Call *call) noexcept
cdef int values_of(const Call *call) noexcept
cdef bint appends(const Call *call) noexcept
cdef bint is_bounded(const Call *call, Measure measure, const unsigned char *data) except -1
cdef bint is_large(WriteBatch batch, bytes key, bint whole) except -1
cdef bint may_be_large(
    const Call *call, WriteBatch batch, int bucket, Measure measure, const unsigned char *data
) except -1
cdef object inspect(inspector, list args, FastCommand *fast, Call *call, bint in_script=*)
cdef bint is_named(Measure measure, const unsigned char *data, bytes name) noexcept


cdef class CommandTable:
    # Whether MULTI and EXEC, and ERAFT.ONCE, take the fast path around fast-path writes.
    cdef readonly bint transactions
    cdef readonly bint tokens
    cdef readonly dict inspectors
    cdef FastCommand[MAX_COMMANDS] _fast
    cdef Option[MAX_OPTIONS] _options
    cdef const FastCommand *_heads[HEADS]
    cdef int _count
    cdef int _option_count
    cdef dict _one_value
    cdef tuple _kept
    cdef tuple _prefixes, _patterns

    cdef int _add(self, command) except -1
    cdef bint covers(self, const unsigned char *key, Py_ssize_t size, int rights) except -1
    cdef bint allows(self, const Call *call, Measure measure, const unsigned char *data) except -1
    cdef bint returns_one_value(self, const Call *call, Measure measure) except -1
    cdef int bucket_of(
        self, const Call *call, Measure measure, const unsigned char *data
    ) except -2
    cdef bint find(self, Measure measure, const unsigned char *data, Call *call) noexcept
