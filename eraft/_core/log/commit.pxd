"""The match indexes of the voters, for compiled callers; see commit.pyx."""

from libc.stdint cimport int64_t, uint64_t


cdef struct Voter:
    uint64_t replica_id
    int64_t match
    bint incoming
    bint outgoing


cdef class MatchTable:
    cdef Voter *_voters
    cdef Py_ssize_t _count
    # Scratch space to sort the match indexes of the incoming or the outgoing voters.
    cdef int64_t *_sorted
    cdef bint _joint
    cdef int64_t _committed

    cdef Voter *find(self, uint64_t replica_id) noexcept
    cdef Voter *_voter(self, object replica_id) except? NULL
    cdef void _update(self) noexcept
    cpdef int64_t record(self, replica_id, index) except -1
