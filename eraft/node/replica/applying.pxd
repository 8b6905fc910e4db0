cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
from eraft._core.log.entry_log cimport EntryLog
from eraft.node.replica.proposals cimport Proposal, Proposals
from eraft.node.turn cimport Turn
cimport eraft.storage.overlay as overlay
from eraft.storage.overlay cimport Overlay


cdef int64_t _HEADER_BYTES


@cython.final
cdef class Applying:
    cdef object _replica, _members, _read_times, _skipping
    cdef Turn _turn
    cdef Overlay _rows
    cdef EntryLog _entries
    cdef Proposals _proposals
    cdef public int64_t applied, applied_term, up_to
    cdef public bint retired
    cdef public object execute_fast_path, look_ahead
    cdef list _replies
    cdef int64_t _long_index, _skips_up_to

    cdef bint is_behind(self) except -1
    cpdef answer_next(self)

    @cython.locals(
        first=int64_t, index=int64_t, size_bytes=int64_t, before_bytes=int64_t, proposal=Proposal
    )
    cdef int64_t _apply_fast(self, int64_t last, int64_t limit_bytes) except -1

    @cython.locals(ridden=int64_t, reads=int64_t)
    cdef _answer(self, Proposal proposal, list replies)

    @cython.locals(slice_bytes=int64_t, run_bytes=int64_t, done_bytes=int64_t, last=int64_t)
    cpdef advance(self)
