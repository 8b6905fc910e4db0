cimport eraft._core.constants as limits
cimport eraft._core.wire.frames as frames
from eraft.node.peers.outbox cimport Outbox


cdef class Channel:
    cdef dict __dict__  # tests wrap `send`
    cdef public dict handlers
    cdef public object node_id
    cdef Outbox _outbox

    cpdef send(self, node_id, kind, body)
