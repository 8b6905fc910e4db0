cimport cython
from libc.stdint cimport int64_t

from eraft._core.log.entry_log cimport EntryLog
cimport eraft._core.wire.raft_message as raft_message
from eraft._core.wire.raft_message cimport Message as CMessage
from eraft.raft.durability cimport Durability
from eraft.raft.leader cimport Leadership


cdef class ReplicaState:
    cdef public object config, gid, replica_id, conf, role, term, vote, leader_id, leader_node
    cdef public int64_t commit, applied
    cdef public bint may_campaign, applies_soon, _dirty
    cdef public EntryLog log
    cdef public Leadership _leadership
    cdef public Durability _durability
    cdef public int64_t _elapsed, _pending_change, _handed_commit, _handed_apply
    cdef public object _handed_term, _handed_vote, _peer_ids, _listened_to, _removed, _votes
    cdef public object _offer, _follower_reads, _read_id, _told_index, _timeout, _promise
    cdef public list _messages, _persisted_messages, _lost_reads, _role_changes, _refusals

    cpdef propose(self, payload, kind=*)

    @cython.locals(change=int64_t)
    cpdef int64_t _effective_commit(self) except? -1
    cpdef bint has_committed(self) except -1

    @cython.locals(last=int64_t)
    cpdef int64_t take_committed(self) except -1
    cpdef read_index(self)
    cpdef list take_reads(self)
    cpdef bint has_ready(self) except -1
    cpdef bint _hand_out(self) except -1
    cpdef bint _has_new_vote(self) except -1
    cdef bint _is_quiet(self) except -1
    cdef CMessage _acknowledge(self, CMessage message, index, bint durable)
    cpdef _commit_to(self, int64_t index)
