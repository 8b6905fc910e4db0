cimport cython
from libc.stdint cimport int64_t

from eraft._core.kv.ticket_index cimport Ticket as CTicket, TicketIndex


cdef object _AGAIN, _FILLED


@cython.final
cdef class Deliveries:
    cdef object _shard, _channel, _table, _ownership
    cdef readonly dict _due

    @cython.locals(index=TicketIndex, ticket=CTicket, now_s=double, pause_s=double, reply=bytes)
    cdef _send_filled(self, tickets, int64_t left_bytes)

    @cython.locals(bodies=dict, ticket=CTicket, body=bytearray)
    cdef _send(self, list outcomes)

    cdef _send_frame(self, bucket, node, bytearray data)
