cimport cython
from libc.stdint cimport int64_t


@cython.final
cdef class Admission:
    cdef readonly Py_ssize_t count
    cdef readonly object cost_bytes
    cdef readonly bint needs_write_set
    cdef readonly bytes commands
    cdef object _shard, _tag
    cdef int64_t _left_bytes, _value_bytes
    cdef bint _is_expensive

    cdef _skip_cheap(self, scanner, max_values)
