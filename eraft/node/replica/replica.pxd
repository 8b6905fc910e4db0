cimport cython

cimport eraft._core.constants as limits
from eraft._core.log.entry_log cimport EntryLog
cimport eraft._core.wire.frames as frames
from eraft._core.wire.raft_message cimport Message as CMessage
from eraft.node.disk.journal cimport Journal
from eraft.node.peers.outbox cimport Outbox
from eraft.node.replica.applying cimport Applying
from eraft.node.replica.proposals cimport Proposals, Proposer
from eraft.node.replica.read_queue cimport ReadQueue
from eraft.node.turn cimport Turn
cimport eraft.raft.fast_path as fast_path
from eraft.raft.rules cimport ReplicaRules
from eraft.storage.overlay cimport Overlay


cdef object _HARD_STATE, _ENTRIES, _pack_hard_state


# The other attributes are in the `__dict__` of the subclass for each kind of replica.
cdef class Replica:
    cdef public object host, gid, members, bulk, state_machine
    cdef public bint serving, led, retired, reserved
    cdef double _extended_until_s
    cdef public Overlay rows
    cdef Proposer proposer
    cdef Journal _journal
    cdef Outbox _outbox
    cdef public Turn turn
    cdef public EntryLog entries
    cdef public ReplicaRules raft
    cdef public Proposals proposals
    cdef public ReadQueue reads
    cdef public Applying applying

    cpdef advance(self)
    cdef _take_reads(self)
    cdef _report_applied(self)
    cdef bint _has_next_entry(self) except -1
    cpdef propose(self, payload, waiters)
    cpdef on_applied(self)

    @cython.locals(journal=Journal)
    cpdef drain(self)

    @cython.locals(message=CMessage, messages=list)
    cpdef replicate(self, Journal journal)

    cpdef log_entries(self, Journal journal, first_index, entries)
