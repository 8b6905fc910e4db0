"""Finding the size of a command before its arguments are read."""

from libc.stdint cimport int64_t

cdef enum Measured:
    # Malformed if `error` is set.
    INCOMPLETE
    ARRAY
    LINE
    NOTHING

cdef enum:
    # `offsets` and `sizes` have this many arguments of an array: see `eraft.fast_syntax`.
    FAST_ARGS = 128
    # The first byte of a TLS connection, and of no command that anybody types.
    TLS = 0x16


cdef bint read_number(const unsigned char *text, Py_ssize_t size, int64_t *value) noexcept


cdef class Measure:
    # What is known so far of the current command. With fewer than `needed`
    # bytes, measuring again finds nothing new.
    cdef Py_ssize_t size
    cdef Py_ssize_t needed
    cdef Py_ssize_t args
    cdef int[FAST_ARGS] offsets
    cdef int[FAST_ARGS] sizes
    cdef bytes error
    # With the error: the `Limit` of a command that may be discarded from `size` on, or None.
    cdef object exceeded
    cdef Py_ssize_t complete_args
    cdef Py_ssize_t _value_limit_bytes
    cdef Py_ssize_t _command_limit_bytes
    cdef Py_ssize_t _args_limit
    cdef Py_ssize_t _inline_limit_bytes

    cdef void limit(
        self, Py_ssize_t value_limit_bytes, Py_ssize_t command_limit_bytes, Py_ssize_t args_limit
    ) noexcept
    cdef void clear(self) noexcept
    cdef int measure(self, const unsigned char *data, Py_ssize_t size) except -1
    cdef list arguments(self, const unsigned char *data)
    cdef void copy(
        self, const unsigned char *data, const unsigned char *name, unsigned char *pos
    ) noexcept
    cdef int _array(self, const unsigned char *data, Py_ssize_t size) except -1
    cdef int _arguments(self, const unsigned char *data, Py_ssize_t size) except -1
    cdef Py_ssize_t _odd_length(
        self, const unsigned char *data, Py_ssize_t size, int64_t *length
    ) except -2
    cdef Py_ssize_t _line_end(
        self, const unsigned char *data, Py_ssize_t size, unsigned char mark, bytes too_big
    ) except -2
    cdef int _fail(self, bytes what, object exceeded=*) except -1
