cimport cython
from libc.stdint cimport int64_t

cimport eraft.node.tickets.ticket_frames as ticket_frames
from eraft.node.relay.linger cimport Linger
from eraft.node.tickets.graces cimport Graces
from eraft.node.turn cimport Turn


cdef object _ANSWER, _OUTCOMES, _FILLED

cdef class BucketSession


@cython.final
cdef class Claim:
    cdef readonly BucketSession session
    cdef readonly object holder, serial, call
    cdef readonly double asked_s
    cdef public bint is_leaving, is_doubted


@cython.final
cdef class _Flight:
    cdef readonly object message, body, leader
    cdef readonly double began_s, alive_s, resend_s


@cython.final
cdef class _Next:
    cdef readonly dict new
    cdef readonly list done, back, leave
    cdef bint is_due


@cython.final
cdef class BucketSession:
    cdef object _host, _bucket, _route, _serials, _start, _number, _evictions
    cdef object _local_leadership
    cdef Turn _turn
    cdef Linger _linger
    cdef Graces _graces
    cdef dict _claims, _held, _confirming
    cdef int64_t _unconfirmed
    cdef _Next _next
    cdef _Flight _flight
    cdef double _sent_s, _leased_s, _leadership_changed_s
    cdef readonly double delayed_s

    @cython.locals(claim=Claim)
    cpdef Claim ask(self, holder, call)

    @cython.locals(claim=Claim)
    cdef Claim _add_claim(self, holder, serial, call)

    cpdef leave(self, Claim claim)
    cpdef bint cancel(self, Claim claim) except -1
    cpdef bint is_confirming(self, Claim claim) except -1
    cpdef report(self, serial, bint is_done)

    @cython.locals(flight=_Flight, now_s=double)
    cpdef send(self, bint may_begin)

    @cython.locals(lists=_Next, claim=Claim, new=list, leave=list, keys=int64_t, size_bytes=int64_t)
    cdef _take(self)

    cdef _want_message(self)
    cdef _wake(self)
    cdef _find_local_leadership(self)

    @cython.locals(claim=Claim)
    cdef _revalidate(self, list claims)

    cdef _fail(self, list claims, error)

    @cython.locals(claim=Claim, held=dict)
    cdef _on_answer(self, _Flight flight, evictions, data)

    cdef _note_evictions(self, evictions)

    @cython.locals(claim=Claim)
    cdef _on_outcomes(self, node_id, evictions, data)

    cdef _deliver(self, Claim claim, reply, bint confirms_first)
    cdef _fill(self, holder, reply, receipt)


cdef list _take_serials(list serials)
