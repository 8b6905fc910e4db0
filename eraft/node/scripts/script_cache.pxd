from eraft.scripting.runtime cimport Lua as CLua


cdef class Scripts:
    cdef dict __dict__
    cdef readonly dict cache, _by_source, _senders
    cdef public CLua lua
    cdef object _newest

    cpdef get(self, bytes sha1)
