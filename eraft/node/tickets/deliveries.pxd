cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
from eraft._shared.ticket_index cimport Ticket as CTicket, TicketIndex
from eraft.node.shards.shard_replica cimport ShardReplica
from eraft.node.tickets.ticket_frames cimport TicketChannel


cdef object _AGAIN, _UNNOTED, _NOTED, _FILLED, _HELD, _UNHELD, _OUTCOMES
cdef int64_t _OUTCOME_BYTES


@cython.final
cdef class _Parcel:
    cdef list outcomes
    cdef int64_t size_bytes


@cython.final
cdef class Deliveries:
    cdef ShardReplica _shard
    cdef TicketChannel _channel
    cdef TicketIndex _index
    cdef object _table, _ownership
    cdef readonly dict _due, _parcels

    cdef on_filled(self)

    @cython.locals(ticket=CTicket, now_s=double, reply=bytes)
    cdef _send_filled(self, tickets, int64_t left_bytes)

    cdef _outcome_of(self, CTicket ticket)

    @cython.locals(parcel=_Parcel)
    cdef _add(self, CTicket ticket, outcome, bytes data)

    cdef _flush(self)
    cdef _send(self, tuple front, _Parcel parcel)
