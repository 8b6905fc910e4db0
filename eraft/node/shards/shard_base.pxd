from eraft._core.client.write_batch cimport WriteBatch
cimport eraft._core.constants as limits
from eraft._shared.base_classes cimport ClockBase, OwnershipBase
from eraft.node.replica.replica cimport Replica
from eraft.node.shards.bucket_loads cimport Loads


cdef class ShardBase(Replica):
    cdef dict __dict__
    cdef public WriteBatch batch
    cdef public Loads loads
    cdef public object refusal, read_times
    cdef readonly ClockBase _clock
    cdef public OwnershipBase ownership

    cpdef bint is_fenced(self, bucket) except -1
    cpdef bint serves_in(self, term) except -1
    cpdef add(self, list args, waiter, weight_bytes=*)
