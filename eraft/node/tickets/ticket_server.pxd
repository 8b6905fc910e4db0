cimport cython

cimport eraft._core.constants as features
from eraft.node.routing.router cimport Router
from eraft.node.shards.shard_replica cimport ShardReplica
from eraft.node.tickets.deliveries cimport Deliveries
from eraft.node.tickets.ticket_frames cimport TicketChannel
from eraft.node.turn cimport Turn


cdef Py_ssize_t CALLS_AT, LEAVE_AT


@cython.final
cdef class _Led:
    cdef readonly object shard, evictions
    cdef readonly Deliveries deliveries


@cython.final
cdef class TicketServer:
    cdef Turn turn
    cdef TicketChannel channel
    cdef Router _router
    cdef readonly dict requests, _led
    cdef object wait_for_batch, _returned, _is_own, _is_connected

    @cython.locals(led=_Led)
    cpdef on_applied(self, ShardReplica shard)

    @cython.locals(before=Request, request=Request)
    cpdef _on_message(self, tuple head, list args)


@cython.final
cdef class Request:
    cdef readonly tuple head, _key
    cdef public double deadline_s
    cdef TicketServer _server
    cdef ShardReplica shard
    cdef list _args
    cdef object term

    cpdef resume(self)
    cdef bint _only_waits(self) except -1
    cdef _close(self)
