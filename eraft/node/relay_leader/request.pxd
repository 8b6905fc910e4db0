cimport cython

cimport eraft._core.constants as features
from eraft.node.relay.relays cimport Relays
from eraft.node.shards.shard_replica cimport ShardReplica
from eraft.node.turn cimport Turn


cdef tuple _TAGS, _BUCKET_OF


cdef class Request:
    cdef readonly object context, front, bucket
    cdef readonly object kind, database, start, batch_number, attempt_number
    cdef readonly ShardReplica shard
    cdef readonly Turn turn
    cdef public tuple attempt, newest
    cdef readonly bytes commands, tag
    cdef public bint closed
    cdef public double deadline_s
    cdef object _term
    cdef double _told_s

    cpdef answer(self, answer, data=*)

    @cython.locals(relays=Relays)
    cpdef _send(self, answer, data)
