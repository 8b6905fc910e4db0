cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
cimport eraft._core.wire.reply as resp
from eraft._shared.pending_replies cimport PendingReply as CPendingReply
from eraft.node.clients.blocking.blocked_clients cimport BlockedClients
from eraft.node.clients.connection cimport Connection
from eraft.node.tickets.front cimport Front
from eraft.node.turn cimport Turn


cdef object _NOTHING


@cython.final
cdef class Blocked:
    cdef readonly Connection connection
    cdef readonly CPendingReply pending
    cdef readonly object client_id, bucket, stored
    cdef readonly list args
    cdef readonly bytes name, tag
    cdef readonly int64_t keys
    cdef readonly bint takes_elements, is_move, follows_leader, is_write, is_prompt
    cdef readonly double deadline_s
    cdef Turn _turn
    cdef Front _front
    cdef BlockedClients _others
    cdef object _spec, _service, _availability, _account, _admitted, _claim, _last_reply
    cdef object _authenticator
    cdef bytes _call, _encoded
    cdef double _timeout_s, _renewal_s, _stuck_s, _end_s
    cdef list sent
    cdef bint _has_tickets, _ended, _has_waited

    cdef bint has_room(self) except -1
    cdef remember(self, list sent)

    @cython.locals(connection=Connection, now_s=double)
    cdef begin(self)

    @cython.locals(is_over=bint)
    cpdef resume(self)

    cdef bint _may_begin(self) except -1

    @cython.locals(connection=Connection, is_gone=bint)
    cdef bint _close_if_gone(self, bint asks_kernel) except -1

    cpdef on_encoded(self, bytes data)
    cdef _resume_later(self)
    cdef _give_up(self, bytes data)
    cdef bytes _encode(self, reply)
    cdef _answer(self, reply)
    cdef _end(self)


@cython.locals(blocked=Blocked)
cpdef bint block(Connection connection, spec, list args) except -1
