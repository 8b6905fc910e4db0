cimport cython
from libc.stdint cimport int64_t

from eraft._core.client.pending_replies cimport PendingReply as CPendingReply
from eraft.node.clients.connection cimport Connection
from eraft.node.turn cimport Turn


@cython.final
cdef class BlockingCall:
    cdef readonly object spec, bucket
    cdef readonly list args, stored
    cdef readonly bytes name, tag, encoded
    cdef readonly int64_t keys
    cdef readonly double timeout_s, renewal_s
    cdef readonly bint takes_elements, is_move, is_write


@cython.final
cdef class Blocked:
    cdef readonly Connection connection
    cdef readonly CPendingReply pending
    cdef readonly object client_id, bucket, stored
    cdef readonly int64_t keys
    cdef readonly bint takes_elements, is_move, follows_leader, is_write
    cdef readonly double deadline_s
    cdef BlockingCall _call
    cdef Turn _turn
    cdef object _service, _account, _encoded, _claim, _last_reply
    cdef double _stuck_s, _end_s
    cdef bint _ended, _has_waited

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


@cython.locals(call=BlockingCall)
cpdef bint block(Connection connection, spec, list args) except -1


@cython.locals(call=BlockingCall)
cdef BlockingCall _waiting_call(Connection connection, spec, list args)

cdef _check_size(Py_ssize_t call_bytes)
cpdef bint has_room(Connection connection, BlockingCall call) except -1
