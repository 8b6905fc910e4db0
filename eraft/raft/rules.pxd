cimport cython
from libc.stdint cimport int64_t

cimport eraft.raft.follower as follower
from eraft._core.wire.raft_message cimport Message as CMessage
from eraft.raft.state cimport ReplicaState


cdef class ReplicaRules(ReplicaState):
    cpdef step(self, CMessage message)
    cpdef on_persisted(self, token)
    cpdef on_applied(self, int64_t index)
    cpdef _follow_sender(self, CMessage message)

    @cython.locals(matched=int64_t)
    cpdef _on_append(self, CMessage message)

    cpdef _on_heartbeat(self, CMessage message)
