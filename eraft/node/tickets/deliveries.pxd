cimport cython
from libc.stdint cimport int64_t

cimport eraft.node.tickets.ticket_frames as ticket_frames
from eraft._shared.ticket_index cimport Ticket as CTicket, TicketIndex


cdef object _AGAIN, _FILLED


@cython.final
cdef class Deliveries:
    cdef object _shard, _channel, _table, _ownership
    cdef readonly dict _due, _bodies

    @cython.locals(index=TicketIndex, ticket=CTicket, now_s=double, reply=bytes)
    cdef _send_filled(self, tickets, int64_t left_bytes)

    @cython.locals(body=bytearray)
    cdef _add(self, CTicket ticket, outcome, bytes data)

    @cython.locals(bodies=dict)
    cdef _flush(self)

    cdef _send_frame(self, tuple front, bytearray data)
