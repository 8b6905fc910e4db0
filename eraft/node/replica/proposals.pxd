cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
cimport eraft._shared.pending_replies as pending_replies


cdef class Proposer:
    cpdef bint is_waiting(self) except -1
    cpdef bint lingers(self) except -1
    cpdef propose(self)


@cython.final
cdef class Proposal:
    cdef readonly int64_t index, term, size_bytes
    cdef readonly double proposed_s
    cdef public double deadline_s
    cdef public object waiters

    cpdef resolve(self, list replies)


cdef class Proposals:
    cdef readonly object pending
    cdef public int64_t pending_bytes
    cdef readonly dict deposed

    cpdef add(self, int64_t index, int64_t term, int64_t size_bytes, waiters, double now_s)

    @cython.locals(first=Proposal, found=Proposal, proposal=Proposal)
    cpdef Proposal take(self, int64_t index, int64_t term)
