"""The leader's scanner of relayed commands, for compiled callers; see relayed.pyx."""

cimport cython
from libc.stdint cimport uint64_t

from eraft._core.client.fast_commands cimport CommandTable
from eraft._core.client.row_finder cimport RowFinder
from eraft._core.client.write_batch cimport WriteBatch
from eraft._core.kv.key_cursor cimport Key
from eraft._shared.pending_replies cimport Counts


@cython.final
cdef class Scanner:
    cdef public Py_ssize_t offset, count
    cdef Py_ssize_t _inspections
    cdef CommandTable _table
    cdef bytes _tag, _commands

    cpdef Py_ssize_t skip_cheap(
        self, WriteBatch batch, Py_ssize_t max_values, bint only_bounded=*
    ) except -1
    cpdef Py_ssize_t skip_requests(self, WriteBatch batch, Py_ssize_t max_values) except -1
    cdef Py_ssize_t _skip_transaction(self, WriteBatch batch, Py_ssize_t max_values) except -2
    cdef Py_ssize_t _skip_first_value(self, WriteBatch batch) except -1
    cdef bytes _look_up(
        self, RowFinder finder, Py_ssize_t run_keys, uint64_t clock_ms, uint64_t now_ms,
        Counts counts,
    )
    cdef bytes _handle(self, Key key, Counts counts)
    cdef bytes _watch(self, Key key)
    cdef bint _read(self) except -1
    cdef bint _inspect(self) except -1
