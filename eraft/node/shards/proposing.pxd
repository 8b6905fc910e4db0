cimport cython
from libc.stdint cimport int64_t

from eraft._core.client.write_batch cimport WriteBatch
cimport eraft._core.constants as limits
from eraft._shared.base_classes cimport ClockBase
from eraft.node.replica.proposals cimport Proposer
from eraft.node.shards.pacing cimport Pacing
from eraft.node.shards.script_queue cimport ScriptQueue
from eraft.node.shards.shard_base cimport ShardBase


cdef class Proposing(Proposer):
    cdef readonly ShardBase replica
    cdef readonly ClockBase clock
    cdef public object expensive, maintenance, sizes
    cdef readonly ScriptQueue scripts
    cdef readonly Pacing pacing
    cdef public double commit_s
    cdef public int64_t proposed, outdated_index, _removals
    cdef public bint next_is_outdated
    cdef bint _expensive_first
    cdef double _linger_until_s, _unhurried_until_s

    cpdef bint is_waiting(self) except -1
    cpdef bint lingers(self) except -1

    @cython.locals(enough_bytes=Py_ssize_t)
    cpdef bint _lingers_for_half(self) except -1

    cdef linger_for_next(self)

    @cython.locals(is_unhurried=bint, is_shared=bint)
    cpdef bint _lingers_for_share(self) except -1

    @cython.locals(written=WriteBatch, count=int64_t, waiters=list, clock_ms=int64_t)
    cpdef propose(self)

    cdef on_applied(self)
