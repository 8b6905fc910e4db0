cimport cython

cimport eraft._core.constants as features
from eraft._shared.base_classes cimport SessionBase
from eraft.node.scripts.script_cache cimport Scripts
from eraft.node.shards.script_calls cimport ScriptCalls
from eraft.scripting.runtime cimport Lua as CLua


cdef Py_ssize_t _KEYS_AT
cdef dict _FEW_KEYS


@cython.locals(count=Py_ssize_t)
cpdef Py_ssize_t count_keys(list args) except -1


@cython.final
cdef class Invocation:
    cdef object _front, _monitors, _script
    cdef Scripts _scripts
    cdef SessionBase _session
    cdef list _args, keys
    cdef bint _reads_only

    cdef bint take(self, list args) except -1
    cpdef run(self, ScriptCalls calls)

    @cython.locals(keys=list, rest=list)
    cdef _run(self, ScriptCalls calls, CLua lua)


cdef bint _reads_only(caller, script, spec) except -1
