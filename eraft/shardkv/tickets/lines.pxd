cimport cython
from libc.stdint cimport int64_t

from eraft.shardkv.tickets.records cimport Ticket
from eraft.storage.overlay cimport Overlay


@cython.final
cdef class Lines:
    cdef readonly int64_t tickets, keys
    cdef Overlay _rows
    cdef object _of_groups

    @cython.locals(awaited=dict, conditions=tuple, lines=dict)
    cpdef add(self, Ticket ticket)

    @cython.locals(awaited=dict, conditions=tuple, lines=dict)
    cpdef remove(self, Ticket ticket)


@cython.locals(ticket=Ticket)
cdef _push_signalled(Overlay rows, list heap, served)
cdef Ticket _first(line, served)
