cimport cython
from libc.stdint cimport int64_t

from eraft.node.routing.router cimport Router
from eraft.node.turn cimport Turn


@cython.final
cdef class BarrierIndexes:
    cdef dict __dict__
    cdef public int64_t wanted, passed


@cython.final
cdef class _Cursor:
    cdef dict __dict__
    cdef readonly BarrierIndexes barriers


@cython.final
cdef class EventFetcher:
    cdef dict __dict__
    cdef readonly object gid
    cdef Turn _turn
    cdef Router _router
    cdef dict _cursors
    cdef frozenset _publishing
    cdef int64_t _barrier, _renewed, _frozen_epoch

    cpdef bint follow_all(self) except -1

    @cython.locals(cursor=_Cursor)
    cpdef open_barrier(self, groups)

    cpdef bint has_passed(self, int64_t number, groups) except -1

    @cython.locals(cursor=_Cursor)
    cpdef bint owes(self, int64_t number, groups) except -1

    @cython.locals(gids=frozenset)
    cdef list _cursors_of(self, groups)
