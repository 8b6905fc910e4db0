cimport cython

from eraft.node.shards.script_calls cimport ScriptCalls


cdef dict _FEW_KEYS


cpdef Py_ssize_t count_keys(list args) except -1


@cython.final
cdef class Invocation:
    cdef object _caller, _session, _monitors, _scripts, _script
    cdef list _args, keys
    cdef bint _reads_only

    cdef bint take(self, list args) except -1
    cpdef run(self, ScriptCalls calls)

    @cython.locals(keys=list, rest=list)
    cdef _run(self, ScriptCalls calls, lua)


cdef bint _reads_only(caller, script, spec) except -1
