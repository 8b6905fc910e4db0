cimport cython

from eraft.node.shards.script_calls cimport ScriptCalls


cdef Py_ssize_t _KEYS_AT


@cython.final
cdef class Invocation:
    cdef object _caller, _scripts, _script
    cdef list _args, keys
    cdef bint _reads_only

    cpdef run(self, ScriptCalls calls)

    @cython.locals(keys=list, rest=list)
    cdef _run(self, ScriptCalls calls)


cdef bint _reads_only(caller, script, spec) except -1
