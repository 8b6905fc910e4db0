cimport cython

from eraft.node.execution.invocation cimport Invocation
from eraft.node.shards.script_calls cimport ScriptCalls
from eraft.node.shards.script_queue cimport Script


@cython.final
cdef class WriteSetRequest:
    cdef public object caller, once, cost_bytes
    cdef public list args
    cdef public Invocation invocation

    cpdef run(self, ScriptCalls calls)
    cpdef tuple execute(self, shard, Script script, ScriptCalls calls, data)
    cdef list _command(self, bytes writes, key, reply)
