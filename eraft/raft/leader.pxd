cimport cython
from libc.stdint cimport int64_t, uint64_t

cimport eraft._core.wire.raft_message as raft_message
from eraft._core.log.commit cimport MatchTable
from eraft._core.log.entry_log cimport EntryLog
from eraft._core.wire.raft_message cimport Message as CMessage
from eraft.raft.lease cimport Lease
from eraft.raft.progress cimport Progress
from eraft.raft.read_index cimport ReadRounds


@cython.final
cdef class Leadership:
    cdef readonly object term
    cdef readonly int64_t first_index
    cdef readonly ReadRounds reads
    cdef readonly Lease lease
    cdef readonly dict remote_reads, _peers
    cdef public list snapshots
    cdef public uint64_t transferee
    cdef object _config, _conf, _gid, _replica_id, _transfer_ends
    cdef frozenset _witnesses
    cdef EntryLog _log
    cdef MatchTable _match
    cdef int64_t _tick
    cdef bint _timeout_now_sent

    cpdef int64_t on_persisted(self, index) except -1
    cpdef int64_t _committable(self, int64_t index) except -1
    cpdef int64_t on_append_reply(self, CMessage message) except -1
    cpdef bint has_work_for(self, replica_id) except -1

    @cython.locals(peer=Progress, max_bytes=int64_t)
    cpdef bint needs_only(self, int64_t first_index, int64_t size_bytes) except -1

    @cython.locals(peer=Progress, last=int64_t, first=int64_t, max_bytes=int64_t)
    cpdef send_appends(self, commit, tuple run, list messages, list fetches)

    cpdef read(self, read_id, int64_t commit)
    cpdef bint is_leased(self, int64_t commit) except -1
    cpdef bint is_witnessed(self, int64_t commit, replica_id, term) except -1
    cpdef ask_quorum(self, commit, list messages)

    @cython.locals(peer=Progress)
    cpdef send_heartbeats(self, int64_t commit, list messages, to=*)

    cpdef on_heartbeat_reply(self, CMessage message)
    cdef Progress _on_reply(self, CMessage message)
