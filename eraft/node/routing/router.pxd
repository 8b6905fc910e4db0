cimport cython

from eraft.node.shards.shard_replica cimport ShardReplica


@cython.final
cdef class Router:
    cdef dict __dict__
    cdef readonly object node_id, table
    cdef readonly int protocol
    cdef public dict groups
    cdef list _owners

    @cython.locals(group=ShardReplica)
    cpdef ShardReplica leader_here(self, Py_ssize_t bucket)
