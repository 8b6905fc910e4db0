"""The parser's first step: finding where a command ends, and whether it is well-formed.

To *measure* a command is to note its size and the offsets of its arguments, without copying them.
`resp` and `multi` do that first, so that a fast-path command needs no Python object. Complete
arguments are not read again, however slowly the rest arrives, and an announced size allocates
nothing. In Python, `eraft._pure.client.request_reader` does this job.
"""

from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport INT64_MAX, int64_t, uint64_t
from libc.string cimport memchr, memcpy

from eraft._core.wire.resp_h cimport eraft_read_length

from eraft import limits
from eraft._pure.client.oversized import Limit
from eraft.errors import InvariantViolation


cdef bint read_number(const unsigned char *text, Py_ssize_t size, int64_t *value) noexcept:
    """Read a signed number without leading zeros or plus; return whether `text` is one."""
    cdef bint negative = size > 0 and text[0] == b"-"
    cdef uint64_t number = 0
    cdef Py_ssize_t i = negative
    if not 0 < size - i <= 19 or (text[i] == b"0" and size > 1):
        return False
    while i < size:
        if not 48 <= text[i] <= 57:
            return False
        number = number * 10 + (text[i] - 48)
        i += 1
    if number > <uint64_t>INT64_MAX + negative:
        return False
    value[0] = <int64_t>(0 - number) if negative else <int64_t>number
    return True


cdef class Measure:
    """The size and arguments of the first command that is not parsed yet."""

    def __cinit__(
        self, Py_ssize_t value_limit_bytes, Py_ssize_t command_limit_bytes,
        Py_ssize_t args_limit, Py_ssize_t inline_limit_bytes,
    ):
        self.limit(value_limit_bytes, command_limit_bytes, args_limit)
        self._inline_limit_bytes = inline_limit_bytes

    cdef void limit(
        self, Py_ssize_t value_limit_bytes, Py_ssize_t command_limit_bytes, Py_ssize_t args_limit
    ) noexcept:
        """Set the limits that depend on who the client is."""
        self._value_limit_bytes = value_limit_bytes
        self._command_limit_bytes = command_limit_bytes
        self._args_limit = args_limit

    cdef void clear(self) noexcept:
        """Forget the command: the next one follows."""
        self.size = self.args = self.complete_args = 0

    cdef list arguments(self, const unsigned char *data):
        """Return the arguments of a measured command."""
        cdef list args = []
        cdef Py_ssize_t pos = 0
        cdef int64_t length
        while pos < self.size and data[pos] != b"\r":
            pos += 1
        pos += 2
        while pos < self.size:
            # A '$', digits, and two bytes for CR LF.
            length = 0
            pos += 1
            while pos < self.size and data[pos] != b"\r":
                length = length * 10 + (data[pos] - 48)
                pos += 1
            pos += 2
            if not 0 <= length <= self.size - pos - 2:
                raise InvariantViolation("a command that has been measured does not change")
            args.append(PyBytes_FromStringAndSize(<const char *>data + pos, length))
            pos += length + 2
        return args

    cdef void copy(
        self, const unsigned char *data, const unsigned char *name, unsigned char *pos
    ) noexcept:
        """Copy a measured command of at most FAST_ARGS arguments to `pos`, in canonical form.

        That is the form of the log: the upper-case `name`, and CR LF at the end of each line.
        """
        cdef unsigned char *arg
        cdef Py_ssize_t i
        memcpy(pos, data, <size_t>self.size)
        # The input may have another case of the name, and other bytes in place of CR LF.
        memcpy(pos + self.offsets[0], name, <size_t>self.sizes[0])
        # The first line ends behind the `*` and the one to three digits of the count.
        memcpy(pos + 2 + (self.args >= 10) + (self.args >= 100), b"\r\n", 2)
        for i in range(self.args):
            arg = pos + self.offsets[i]
            memcpy(arg - 2, b"\r\n", 2)
            memcpy(arg + self.sizes[i], b"\r\n", 2)

    cdef int measure(self, const unsigned char *data, Py_ssize_t size) except -1:
        """Find the size of the command at `data`, continuing where the last call ended.

        Return a `Measured`. INCOMPLETE also stands for a failure, so the caller checks `error`.
        """
        cdef Py_ssize_t end
        self.needed = 0
        if self.args:
            return self._arguments(data, size)
        if data[0] == b"*":
            return self._array(data, size)
        if data[0] == TLS:
            return self._fail(b"this port speaks no TLS")
        end = self._line_end(data, size, b"\n", b"too big inline request")
        if end < 0:
            return INCOMPLETE
        self.size = end + 1
        return LINE

    cdef int _array(self, const unsigned char *data, Py_ssize_t size) except -1:
        """Read the line with the number of arguments, and go on to the arguments."""
        cdef int64_t count = 0
        cdef const unsigned char *pos = eraft_read_length(data + 1, data + size, &count)
        cdef Py_ssize_t end
        if pos == NULL:
            # The line is incomplete, malformed or unusual, as with a negative count. The byte
            # behind its CR has to be there, but need not be an LF.
            end = self._line_end(data, size, b"\r", b"too big mbulk count string")
            if end < 0 or end + 1 == size:
                return INCOMPLETE
            if not read_number(data + 1, end - 1, &count):
                return self._fail(b"invalid multibulk length")
            pos = data + end + 2
        self.size = pos - data
        if count <= 0:
            return NOTHING
        self.args = count
        self.complete_args = 0
        if count > self._args_limit:
            return self._fail(
                b"invalid multibulk length", Limit.ARGS if count <= limits.DISCARDED_ARGS else None
            )
        return self._arguments(data, size)

    cdef int _arguments(self, const unsigned char *data, Py_ssize_t size) except -1:
        """Measure the arguments that have arrived since the last call."""
        cdef const unsigned char *limit = data + size
        cdef const unsigned char *pos
        cdef int64_t length = 0
        cdef Py_ssize_t end
        while self.complete_args < self.args:
            pos = data + self.size
            if pos < limit and pos[0] == b"$":
                pos = eraft_read_length(pos + 1, limit, &length)
            else:
                pos = NULL
            if pos == NULL:
                end = self._odd_length(data + self.size, size - self.size, &length)
                if end < 0:
                    return INCOMPLETE
                pos = data + self.size + end
            if length > self._value_limit_bytes:
                return self._fail(
                    b"invalid bulk length",
                    Limit.VALUE if length <= limits.DISCARDED_VALUE_BYTES else None,
                )
            end = pos - data + length + 2
            if end > self._command_limit_bytes:
                return self._fail(
                    b"command too large (limit %d bytes)" % self._command_limit_bytes, Limit.COMMAND
                )
            if end > size:
                self.needed = end
                return INCOMPLETE
            if self.complete_args < FAST_ARGS:
                self.offsets[self.complete_args] = <int>(pos - data)
                self.sizes[self.complete_args] = <int>length
            self.complete_args += 1
            self.size = end
        return ARRAY

    cdef Py_ssize_t _odd_length(
        self, const unsigned char *data, Py_ssize_t size, int64_t *length
    ) except -2:
        """Read an argument's length line that is incomplete, malformed or unusual.

        Return where the line ends; -1 if incomplete or malformed.
        """
        cdef Py_ssize_t end = self._line_end(data, size, b"\r", b"too big bulk count string")
        if end < 0 or end + 1 == size:
            return -1
        if data[0] != b"$":
            self._fail(b"expected '$', got '%c'" % data[0])
            return -1
        if not read_number(data + 1, end - 1, length) or length[0] < 0:
            self._fail(b"invalid bulk length")
            return -1
        return end + 2

    cdef Py_ssize_t _line_end(
        self, const unsigned char *data, Py_ssize_t size, unsigned char mark, bytes too_big
    ) except -2:
        """Return where the line's end mark is, -1 if it is not there (yet)."""
        cdef Py_ssize_t limit = min(size, self._inline_limit_bytes + 1)
        cdef const unsigned char *end = <const unsigned char *>memchr(data, mark, <size_t>limit)
        # Redis searches a C string for the mark, so it never finds one after a NUL.
        if end != NULL and memchr(data, 0, <size_t>(end - data)) == NULL:
            return end - data
        if size > self._inline_limit_bytes:
            self._fail(too_big)
        return -1

    cdef int _fail(self, bytes what, object exceeded=None) except -1:
        """Record a protocol error, and return INCOMPLETE.

        `exceeded` is the `Limit` that a well-formed command exceeds. The parser may then discard
        just that command, and keep the connection. It is None for malformed input, and for a
        command beyond the `DISCARDED_*` limits, which is too large even to be discarded.
        """
        self.error = what
        self.exceeded = exceeded
        return INCOMPLETE
