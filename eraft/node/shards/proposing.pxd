cimport cython
from libc.stdint cimport int64_t

from eraft._shared.base_classes cimport ClockBase
from eraft._core.client.write_batch cimport WriteBatch
from eraft.node.shards.bucket_loads cimport Loads
from eraft.node.shards.pacing cimport Pacing
from eraft.node.replica.replica cimport Replica


cdef class Proposing:
    cdef readonly Replica replica
    cdef readonly ClockBase clock
    cdef public object expensive, scripts, maintenance
    cdef readonly Pacing pacing
    cdef public double commit_s
    cdef public int64_t proposed, outdated_index, _removals
    cdef public bint next_is_outdated
    cdef bint _expensive_first
    cdef double _linger_until_s, _unhurried_until_s

    @cython.locals(batch=WriteBatch, enough_bytes=Py_ssize_t)
    cpdef bint lingers(self) except -1

    @cython.locals(batch=WriteBatch, is_unhurried=bint, is_shared=bint)
    cpdef bint lingers_for_share(self) except -1

    @cython.locals(batch=WriteBatch, written=WriteBatch, loads=Loads, count=int64_t, waiters=list)
    cpdef propose(self)
