"""Transactions and idempotent requests on the fast path."""

from eraft._core.client.fast_commands cimport Call, CommandTable
from eraft._core.client.write_batch cimport WriteBatch
from eraft._core.client.request_scanner cimport Measure


cdef int append_tagged(
    WriteBatch batch, bytes tag, const Call *call, Measure measure, const unsigned char *data
) except -1


cdef class Multi:
    cdef int bucket
    cdef bytes name
    cdef list names
    cdef bytes replies
    # How many values the reply can have.
    cdef Py_ssize_t values
    # Whether a command may make a value larger than its arguments.
    cdef bint appends

    cdef bytes _tag
    cdef Measure _measure
    # The client's commands in canonical form.
    cdef WriteBatch _inner
    cdef bint _writes
    cdef bint _begins_with_value
    # A pair (key, `takes_whole`) for each key whose old value a command copies or returns.
    cdef list _copied
    # The arguments of the `_EXEC` or `_ONCE`, except for the last one, which is `_inner`.
    cdef list _args

    cdef Py_ssize_t read(
        self, CommandTable table, bytes tag, Measure measure, const unsigned char *data,
        Py_ssize_t size, log_message,
    ) except -1
    cdef bint cheap(self, WriteBatch batch) except -1
    cdef int write(self, WriteBatch batch, bytes watched) except -1

    cdef bint _add(
        self, CommandTable table, const unsigned char *data, Py_ssize_t size, bint only_bounded
    ) except -1
    cdef bint _publish(self, const unsigned char *data, log_message) except -1
    cdef bint _transaction(
        self, CommandTable table, const unsigned char *data, Py_ssize_t size, log_message
    ) except -1
    cdef bint _once(
        self, CommandTable table, Measure measure, const unsigned char *data
    ) except -1
