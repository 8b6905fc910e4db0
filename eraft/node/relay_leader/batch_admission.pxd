cimport cython
from libc.stdint cimport int64_t


cdef bytes _AS, _AS_START
cdef Py_ssize_t _AS_ARGS, _VALUE_BYTES


@cython.final
cdef class Admission:
    cdef readonly Py_ssize_t count
    cdef readonly object cost_bytes
    cdef readonly bint needs_write_set
    cdef readonly bytes commands
    cdef object _shard, _tag
    cdef int64_t _left_bytes, _reply_bytes
    cdef bint _is_expensive, _is_weighed

    cdef _skip_cheap(self, scanner)

    @cython.locals(is_full=bint, end=Py_ssize_t)
    cdef _admit(self, scanner, bytes commands)

    cdef bint _add(self, list args, checker, Py_ssize_t offset) except -1
    cdef bint _use_write_set(self) except -1
