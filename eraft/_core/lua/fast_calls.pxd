"""The calls of a script that compiled code executes by itself; see fast_calls.pyx."""

from eraft._core.client.fast_commands cimport CommandTable
from eraft._core.client.request_scanner cimport Measure
from eraft._core.client.write_batch cimport WriteBatch
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.key_index cimport KeyIndex
from eraft._core.kv.row_codec cimport Bulk


cdef class FastCalls:
    cdef public Py_ssize_t left_bytes
    cdef readonly Py_ssize_t size_bytes
    cdef public Py_ssize_t notifications
    cdef Key _key
    cdef KeyIndex _index
    cdef dict _changed
    cdef set _large
    # The present command as the script has given it, and as the log would get it.
    cdef WriteBatch _encoded, _logged
    cdef Measure _measure

    cpdef Py_ssize_t count_changes(self) except -1
    cdef bint _encode(self, const Bulk *words, int count) except -1
    cdef object _execute(
        self, CommandTable table, const Bulk *words, int count, int bucket, bytes tag,
        WriteBatch writes,
    )
    cdef bint _known(self, int bucket) except -1


cdef class CallsBase:
    cdef public FastCalls fast
    cdef public CommandTable fast_path_commands
    cdef public int bucket
    cdef public bytes key, tag
    cdef public bint reads_only
    cdef public WriteBatch writes
    cdef public object write_reply

    cdef object call(self, const Bulk *words, int count, list args)
