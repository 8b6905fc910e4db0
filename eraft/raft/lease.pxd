cimport cython
from libc.stdint cimport int64_t

from eraft._core.log.commit cimport MatchTable


@cython.final
cdef class Leasing:
    cdef public object clock_s
    cdef public bint enabled, was_enabled


@cython.final
cdef class Lease:
    cdef readonly int64_t released
    cdef Leasing _leasing
    cdef MatchTable _echoed
    cdef object _sent

    cpdef stamp(self, replica_id)
    cpdef bint is_valid(self) except -1
