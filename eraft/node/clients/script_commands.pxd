cimport cython

from eraft._core.client.connection_input cimport ConnectionInput
from eraft.node.shards.script_queue cimport Script
from eraft.node.turn cimport Turn


cdef Py_ssize_t _KEYS_AT
cdef object _SCRIPT


@cython.final
cdef class Invocation:
    cdef ConnectionInput _connection
    cdef object _scripts, _script
    cdef list _args, keys
    cdef bint _reads_only


cdef bint _reads_only(script, spec) except -1

cpdef find_ready(ConnectionInput connection, list args)


@cython.locals(run=Invocation, keys=list)
cpdef execute(ConnectionInput connection, spec, list args, double since_s)


@cython.locals(turn=Turn)
cpdef bint submit(
    ConnectionInput connection, bucket, run, spec, list args, double since_s, once=*
) except -1
