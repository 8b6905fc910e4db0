from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
cimport eraft._core.lua.fast_calls as fast_calls


cdef class ScriptCalls(fast_calls.CallsBase):
    cdef public object now_ms, work_limit_bytes, caller, origin
    cdef public int protocol
    cdef public double left_s
    cdef public int64_t work_bytes
    cdef public list refusals
    cdef public bint has_events
    cdef object _data, _epoch_of

    cpdef begin(self, int bucket)
    cdef _call(self, list args)
    cdef _find(self, list args)
    cpdef execute(self, spec, list args)
    cdef _execute(self, data, spec, list args)
    cdef _add_write(self, list args)
    cdef _check_writes(self)
