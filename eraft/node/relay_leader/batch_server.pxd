cimport cython

cimport eraft._core.constants as features
cimport eraft.node.relay.relay_frames as relay_frames
from eraft.node.admission.batch_admission cimport Admission
from eraft.node.relay_leader.logged_batch cimport LoggedBatch
from eraft.node.relay_leader.request cimport Request
from eraft.node.routing.router cimport Router
from eraft.node.shards.shard_replica cimport ShardReplica


@cython.final
cdef class BatchServer:
    cdef object _context
    cdef Router _router
    cdef readonly dict _newest, _requests

    @cython.locals(batch=LoggedBatch, shard=ShardReplica)
    cpdef _serve(self, front, tuple attempt, users, bytes commands, list texts, witness)

    @cython.locals(before=Request, newest=tuple)
    cdef bint _is_new(self, tuple key, tuple attempt, bytes commands) except -1

    @cython.locals(admission=Admission)
    cpdef _write(self, LoggedBatch batch, users, list texts)
