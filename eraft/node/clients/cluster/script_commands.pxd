cimport cython

from eraft._core.client.pending_replies cimport Calls
from eraft._core.client.resp cimport Parser
from eraft.node.clients.connection cimport Connection
from eraft.node.shards.script_queue cimport ClientScript, ScriptQueue
from eraft.node.turn cimport Turn
from eraft.node.shards.script_calls cimport ScriptCalls


cdef Py_ssize_t _KEYS_AT
cdef object _SCRIPT


@cython.final
cdef class Invocation:
    cdef Connection _connection
    cdef object _scripts, _script
    cdef list _args, keys
    cdef bint _reads_only

    @cython.locals(connection=Connection, keys=list, rest=list, turn=Turn, used_s=double)
    cdef _run(self, ScriptCalls calls)


cdef bint _reads_only(Connection connection, script, spec) except -1


@cython.locals(turn=Turn, parser=Parser, calls=Calls)
cpdef admit_or(dispatch, Connection connection, list args)

cpdef find_ready(Connection connection, list args)
cdef bint _allows_only_key(Connection connection, spec, list args) except -1


@cython.locals(run=Invocation, keys=list)
cpdef execute(Connection connection, spec, list args, double since_s)


@cython.locals(turn=Turn, queue=ScriptQueue, script=ClientScript)
cpdef submit(
    Connection connection, bucket, run, spec, list args, double since_s, once=*
)
