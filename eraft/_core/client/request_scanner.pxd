"""Finding the size of a command before its arguments are read."""

from libc.stdint cimport int64_t

cdef enum Measured:
    # More input is needed, or the command is malformed and `Measure.error` is set.
    INCOMPLETE
    ARRAY
    # An inline command.
    LINE
    # An array without elements, which is ignored.
    NOTHING

cdef enum:
    # `offsets` and `sizes` have this many arguments of an array: see `eraft.fast_syntax`.
    FAST_ARGS = 128
    # The first byte of a TLS connection, and of no command that anybody types.
    TLS = 0x16


cdef bint read_number(const unsigned char *text, Py_ssize_t size, int64_t *value) noexcept


cdef class Measure:
    # The part of the command that is measured so far has `size` bytes. Measuring again finds
    # nothing new until the input has `needed` bytes.
    cdef Py_ssize_t size
    cdef Py_ssize_t needed
    cdef Py_ssize_t args
    cdef int[FAST_ARGS] offsets
    cdef int[FAST_ARGS] sizes
    cdef bytes error
    # If `error` is about a limit and the command may be discarded: that `Limit`; otherwise None.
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
