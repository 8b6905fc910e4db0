cimport cython

from eraft.node.shards.script_calls cimport ScriptCalls
from eraft.node.turn cimport Turn


cdef Py_ssize_t _KEYS_AT


@cython.final
cdef class Invocation:
    cdef object _caller, _scripts, _script
    cdef list _args, keys
    cdef bint _reads_only

    cpdef run(self, ScriptCalls calls)

    @cython.locals(keys=list, rest=list, turn=Turn, used_s=double)
    cdef _run(self, ScriptCalls calls)


cdef bint _reads_only(caller, script, spec) except -1
