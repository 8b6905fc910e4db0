cimport cython

from eraft.node.tickets.bucket_session cimport BucketSession
from eraft.node.tickets.graces cimport Graces
from eraft.node.tickets.ticket_frames cimport TicketChannel
from eraft.node.turn cimport Turn


@cython.final
cdef class Front:
    cdef readonly Turn turn
    cdef readonly object router, confirms_first
    cdef readonly TicketChannel channel
    cdef readonly Graces graces
    cdef readonly dict sessions
    cdef object _relays, _start, _reserved
    cdef readonly dict _active
    cdef dict _ticking

    cpdef ask(self, claimant, bucket, call)
    cdef BucketSession _session(self, bucket)

    @cython.locals(session=BucketSession)
    cpdef _on_notice(self, node_id, notice, tuple head, content)
