cimport cython

from eraft._core.lua.fast_calls cimport FastCalls
from eraft.node.execution.invocation cimport Invocation
from eraft.node.routing.router cimport Router
from eraft.node.shards.script_calls cimport ScriptCalls
from eraft.node.shards.script_queue cimport Outcome, QueuedRequest
from eraft.node.shards.shard_replica cimport ShardReplica
from eraft.node.turn cimport Turn


cdef bytes _ONCE


@cython.final
cdef class WriteSetRequest:
    cdef public object caller, once, ticket
    cdef public list args
    cdef public Invocation invocation
    cdef Turn _turn
    cdef Router _router
    cdef bint _is_timed
    cdef double _began_s, _scripts_s

    cpdef take(self, list args, once)

    @cython.locals(duration_s=double)
    cpdef note_if_slow(self)

    @cython.locals(left_s=double)
    cpdef run(self, ScriptCalls calls)

    cdef _run(self, ScriptCalls calls)

    @cython.locals(fast=FastCalls, changes=Py_ssize_t, has_effect=bint)
    cpdef Outcome execute(self, ShardReplica shard, QueuedRequest script, ScriptCalls calls, data)
    cdef list _pop(self, ScriptCalls calls, reply)
    cdef Outcome _with_ticket(self, shard, ScriptCalls calls, list pop, reply)
    cdef list _command(self, bytes writes, key, reply)
