cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
cimport eraft._core.kv.apply as apply
cimport eraft._core.lua.fast_calls as fast_calls
cimport eraft._core.wire.reply as resp
from eraft.node.shards.script_calls cimport ScriptCalls


@cython.locals(replies=list, size_bytes=int64_t, offset=Py_ssize_t, call=AdmittedCalls)
cpdef run_transaction(caller, bytes commands, bytes watched, ScriptCalls calls)


cdef class AdmittedCalls(fast_calls.CallsBase):
    cdef object _caller
    cdef ScriptCalls _calls
