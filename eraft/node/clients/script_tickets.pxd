cimport cython

from eraft._shared.pending_replies cimport PendingReply as CPendingReply
from eraft.node.clients.connection cimport Connection


cdef object _ALL


cdef class ScriptReply:
    cdef readonly object count, deadline_s, queue
    cdef readonly CPendingReply pending
    cdef bytes _reply


@cython.locals(key=bytes)
cpdef reserve(Connection connection, list keys)
