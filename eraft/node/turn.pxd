cimport cython

cimport eraft._core.constants as limits
cimport eraft._shared.base_classes as base_classes
from eraft._shared.pending_replies cimport Counts
from eraft.node.timings cimport Timings


cdef class Turn(base_classes.TurnBase):
    cdef public double hold_s, slow_s, scripts_s, linger_until_s
    cdef readonly Timings timings
    cdef readonly Counts counts
    cdef public object jobs
    cdef readonly base_classes.Budget apply_budget, read_budget
    cdef public bint woken, throttled
    cdef public dict to_drain, to_apply, lingering
    cdef dict _lingers_until_s
    cdef object _gids

    cpdef touch(self, replica)
    cpdef apply_later(self, replica)
    cpdef linger(self, replica, double until_s)

    @cython.locals(until_s=double)
    cpdef end_linger(self)

    @cython.locals(dirty=dict)
    cpdef drain_replicas(self)
