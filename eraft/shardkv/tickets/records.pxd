cimport cython

from eraft.storage.overlay cimport Overlay


@cython.final
cdef class Ticket:
    cdef readonly object bucket, slot, node, serial, call
    cdef public object place, state, expiry_ms
    cdef bytes key


@cython.final
cdef class Records:
    cdef Overlay _rows

    @cython.locals(call=bytes, head=bytes)
    cpdef put(self, Ticket ticket, bytes reply=*)

    cdef _put(self, bytes key, bytes covered, bytes reply)

    @cython.locals(row=bytes)
    cpdef bytes reply(self, Ticket ticket)

    cpdef delete(self, Ticket ticket)
    cdef bytes _key(self, Ticket ticket)
