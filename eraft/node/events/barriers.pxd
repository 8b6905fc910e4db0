cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as features
from eraft.node.events.counts_exchange cimport CountsExchange
from eraft.node.events.event_fetcher cimport EventFetcher
from eraft.node.events.subscriptions cimport Barrier, Subscriber, Subscriptions
from eraft.node.routing.router cimport Router
from eraft.node.turn cimport Turn


@cython.final
cdef class Barriers:
    cdef Turn _turn
    cdef Router _router
    cdef Subscriptions _subscriptions
    cdef EventFetcher _fetcher
    cdef CountsExchange _exchange
    cdef dict _unpassed
    cdef object _uncounted
    cdef int64_t _overdue
    cdef bint _busy

    @cython.locals(barrier=Barrier)
    cpdef subscribe(self, client, groups, scope, list names)

    @cython.locals(barrier=Barrier)
    cpdef unsubscribe(self, client, scope, list names)

    @cython.locals(subscriber=Subscriber, deadline_s=double)
    cdef Barrier _open(self, client, new_groups)

    cdef _enqueue(self, Barrier barrier, version)
    cpdef advance(self)

    @cython.locals(left=Py_ssize_t, count=Py_ssize_t)
    cdef bint _advance_slice(self) except -1

    @cython.locals(barrier=Barrier)
    cdef Py_ssize_t _advance_one(self) except -1

    cdef _remove(self, Barrier barrier)

    cdef _on_passed(self, Barrier barrier)

    cdef _note_counts(self, Barrier barrier, version)
