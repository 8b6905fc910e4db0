cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
from eraft._core.wire.raft_message cimport Message as CMessage
from eraft.raft.rules cimport ReplicaRules


cpdef bint step_leader(ReplicaRules raft, CMessage message) except -1
cpdef CMessage step_follower(ReplicaRules raft, node_id, CMessage message)
cpdef bint is_quiet(ReplicaRules raft) except -1
cpdef bint may_read(ReplicaRules raft) except -1


@cython.locals(first=int64_t, last=int64_t, size_bytes=int64_t)
cpdef tuple lead(ReplicaRules raft, list messages)
cpdef tuple take_for_log(ReplicaRules raft, Py_ssize_t first_index)
cdef bint _is_settled(ReplicaRules raft) except -1
cdef bint _leads_steadily(ReplicaRules raft) except -1
cdef bint _step(ReplicaRules raft, CMessage message) except -1
