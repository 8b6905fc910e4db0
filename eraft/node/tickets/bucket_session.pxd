cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
cimport eraft._core.wire.reply_codec as reply_codec
from eraft.node.relay.leader_route cimport LeaderRoute
from eraft.node.relay.linger cimport Linger, Lingering
from eraft.node.routing.router cimport Router
from eraft.node.shards.shard_replica cimport ShardReplica
from eraft.node.tickets.graces cimport Grace, Graces
cimport eraft.node.tickets.ticket_frames as ticket_frames
from eraft.node.tickets.ticket_frames cimport TicketChannel
from eraft.node.turn cimport Turn


cdef object _ANSWER, _OUTCOMES, _FILLED, _HELD, _UNHELD, _DONE

cdef class BucketSession(Lingering)


@cython.final
cdef class Claim:
    cdef readonly BucketSession session
    cdef readonly object claimant, serial, call
    cdef readonly double asked_s
    cdef public bint is_leaving, is_doubted
    cdef object outcome
    cdef int64_t reply_bytes


@cython.final
cdef class _Flight:
    cdef object evictions, leader
    cdef list new, done, back, leave
    cdef double began_s, alive_s, resend_s


@cython.final
cdef class _Next:
    cdef readonly dict new
    cdef readonly list done, back, leave
    cdef bint is_due


cdef class BucketSession(Lingering):
    cdef object _host, _serials, _start, _number, _evictions, _local_leadership
    cdef readonly object bucket
    cdef public bint is_ticking
    cdef Turn _turn
    cdef Router _router
    cdef LeaderRoute _route
    cdef TicketChannel _channel
    cdef Linger _linger
    cdef Graces _graces
    cdef dict _claims, _unleased, confirming
    cdef int64_t _unconfirmed
    cdef _Next _next
    cdef _Flight _flight
    cdef double _sent_s, _leadership_changed_s
    cdef readonly double answered_s, delayed_s

    @cython.locals(claim=Claim)
    cpdef Claim ask(self, claimant, call)

    @cython.locals(claim=Claim)
    cdef Claim _add_claim(self, claimant, serial, call)

    cpdef leave(self, Claim claim)
    cpdef bint cancel(self, Claim claim) except -1
    cpdef report(self, serial, verdict)
    cpdef double count_waiting(self) except -1

    @cython.locals(flight=_Flight, now_s=double)
    cpdef send(self, bint may_begin)

    @cython.locals(claim=Claim, keys=int64_t, size_bytes=int64_t)
    cdef _Flight _take(self)

    cpdef want_message(self)
    cdef _wake(self)
    cdef list _find_late(self, _Flight flight)
    cdef _find_local_leadership(self)

    @cython.locals(claim=Claim)
    cdef _revalidate(self, list claims)

    cdef _fail(self, list claims, error)
    cdef on_notice(self, node_id, notice, tuple head, content)

    @cython.locals(claim=Claim, unleased=dict)
    cdef _on_answer(self, _Flight flight, evictions, numbers)

    cdef _note_evictions(self, evictions)

    @cython.locals(claim=Claim, shard=ShardReplica)
    cdef _on_outcomes(self, node_id, evictions, list outcomes)

    @cython.locals(grace=Grace)
    cdef _deliver(self, Claim claim, reply, bint confirms_first)
    cdef _fill(self, claimant, reply, receipt)


cdef tuple _split(list serials)
