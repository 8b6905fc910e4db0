cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
from eraft.node.replica.proposals cimport Proposal
from eraft.node.shards.proposing cimport Proposing
from eraft.node.shards.script_queue cimport ScriptQueue
from eraft.node.shards.shard_base cimport ShardBase


cdef class ShardReplica(ShardBase):
    cdef readonly Proposing proposing  # `proposer`, with its whole type
    cdef readonly ScriptQueue scripts
    cdef readonly object sizes
    cdef readonly dict sized
    cdef public double confirmed_s, wake_at
    cdef double _overloaded_until_s
    cdef int64_t _ownership

    cpdef bint may_refuse(self, bucket) except -1
    cdef list _serve_small(self, list reads)

    @cython.locals(count=Py_ssize_t, waited_s=double)
    cdef _count_reads(self, list reads, list others)

    cpdef on_applied(self)
    cpdef resolve(self, Proposal proposal, list replies)
