cimport cython

cimport eraft._core.client.connection_input as connection_input
from eraft._core.client.resp cimport Parser
cimport eraft._core.constants as limits
from eraft._shared.pending_replies cimport PendingReply as CPendingReply, Queue
cimport eraft.node.clients.parser_setup as parser_setup
from eraft.node.relay.relays cimport Relays
from eraft.node.routing.router cimport Router
from eraft.node.scripts.script_cache cimport Scripts
from eraft.node.turn cimport Turn


cdef object _ON, _SKIP


cdef class Connection(connection_input.ConnectionInput):
    cdef public object service, caller, hung_up, has_eof, editor, repeated
    cdef readonly double unblocked_s
    cdef public Turn turn
    cdef readonly Router router
    cdef readonly Relays relays
    cdef readonly Scripts scripts
    cdef public tuple held
    cdef public frozenset allowed
    cdef public bint watch_pending, provisional, has_subscribed
    cdef object _retry, _reroute, _on_close
    cdef object __weakref__

    cpdef sync_session(self)
    cpdef end_transaction(self)
    cpdef remember(self, repeated, list args)
    cpdef pause(self)
    cpdef resume(self)

    @cython.locals(parser=Parser, replies=Queue)
    cpdef bint hold_for_room(self, spec, args) except -1

    cpdef hold_for_group(self, spec, args, since_s)
    cpdef block(self, command, spec, args)
    cpdef unblock(self)
    cdef bint _end_hold(self) except -1

    cpdef reply(self, value)

    @cython.locals(muted=bint, deadline_s=double)
    cpdef CPendingReply open_reply(self, double since_s, kind=*)
