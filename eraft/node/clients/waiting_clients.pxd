cimport cython

from eraft.node.turn cimport Turn


@cython.final
cdef class WaitingClients:
    cdef dict __dict__
    cdef readonly dict resuming, first, next_turn
    cdef readonly object rerouted
    cdef Turn _turn
