cimport cython

cimport eraft.node.clients.script_tickets as script_tickets
from eraft.node.clients.connection cimport Connection
from eraft.node.execution.invocation cimport Invocation
from eraft.node.execution.write_sets cimport WriteSetRequest
from eraft.node.shards.script_calls cimport ScriptCalls
from eraft.node.shards.script_queue cimport Outcome, QueuedRequest, ScriptQueue
from eraft.node.turn cimport Turn


cdef bytes _TAKE


cdef class ClientScript(QueuedRequest):
    cdef WriteSetRequest request
    cdef object shard, owner

    @cython.locals(outcome=Outcome)
    cpdef Outcome execute(self, ScriptCalls calls, data)

    cpdef bytes encode(self, reply, list command)
    cpdef logged(self, bytes reply)
    cpdef settled(self, bytes reply)


@cython.locals(request=WriteSetRequest, keys=list)
cpdef execute(Connection connection, spec, list args, double since_s)


@cython.locals(turn=Turn, queue=ScriptQueue, script=ClientScript)
cpdef submit(Connection connection, request, spec, list args, bucket, double since_s)
