cimport cython

cimport eraft._core.constants as features
from eraft.node.events.subscriber_counts cimport SubscriberCounts
from eraft.node.routing.router cimport Router
from eraft.node.turn cimport Turn


@cython.final
cdef class _Stream:
    cdef readonly list unsent
    cdef readonly dict changed
    cdef public object sequence, acknowledged
    cdef public double until_s

    cdef tuple pop(self)


@cython.final
cdef class CountsExchange:
    cdef dict __dict__
    cdef readonly object version
    cdef Turn _turn
    cdef Router _router
    cdef SubscriberCounts _subscriber_counts
    cdef bint _tells, _sending
    cdef dict _streams

    @cython.locals(stream=_Stream)
    cpdef on_changed(self, scope, bytes name)

    @cython.locals(stream=_Stream)
    cpdef bint has_told(self, version) except -1

    cdef bint _has_acks(self) except -1
    cdef _send_soon(self)

    @cython.locals(counts=list, tables=tuple, left_bytes=Py_ssize_t)
    cdef list _take(self, _Stream stream)
