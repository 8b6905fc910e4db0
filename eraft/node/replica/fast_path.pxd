cimport cython

cimport eraft._core.wire.frames as frames
from eraft._core.wire.raft_message cimport Message as CMessage
from eraft.node.disk.journal cimport Journal
from eraft.node.peers.outbox cimport Outbox
from eraft.node.replica.replica cimport Replica
cimport eraft.raft.fast_path as fast_path


cdef Py_ssize_t _RAFT, _FRAME_BYTES


@cython.final
cdef class FastPath:
    cdef object _node_id
    cdef Outbox _outbox
    cdef dict _replicas
    cdef Journal _journal
    cdef public object version

    @cython.locals(offset=Py_ssize_t, kind=Py_ssize_t, body=bytes)
    cpdef list take(self, list arrived)

    @cython.locals(messages=list, taken=Py_ssize_t)
    cdef bytes _take(self, bytes body)

    @cython.locals(replica=Replica)
    cdef bint _step(self, CMessage message) except -1
