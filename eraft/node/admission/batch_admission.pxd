cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.client.relayed as relayed
cimport eraft._core.constants as features
cimport eraft._core.constants as limits
cimport eraft.node.relay.relay_frames as relay_frames
from eraft.node.shards.shard_replica cimport ShardReplica


cdef bytes _AS, _AS_START, _EXEC, _FLUSHDB
cdef Py_ssize_t _AS_ARGS, _VALUE_BYTES


@cython.final
cdef class Admission:
    cdef readonly Py_ssize_t count
    cdef readonly object cost_bytes
    cdef readonly bint needs_write_set
    cdef readonly bytes commands
    cdef ShardReplica _shard
    cdef bytes _tag
    cdef object _table
    cdef list _read
    cdef relayed.Scanner _scanner
    cdef int64_t _left_bytes, _max_cost_bytes, _reply_bytes
    cdef bint _is_expensive, _is_weighed

    cdef list split(self)

    @cython.locals(max_values=int64_t)
    cdef _skip_cheap(self)

    @cython.locals(is_full=bint, end=Py_ssize_t)
    cdef _admit(self, bytes commands)

    cdef bint _add(self, list args, checker, Py_ssize_t offset) except -1

    @cython.locals(scanner=relayed.Scanner, start=Py_ssize_t)
    cdef bytes _without_bounded(self, bytes commands)

    @cython.locals(scanner=relayed.Scanner)
    cdef bint _is_cheap_but_unbounded(self, bytes commands) except -1

    cdef bint _use_write_set(self) except -1
