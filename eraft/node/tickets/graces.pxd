cimport cython

from eraft.node.turn cimport Turn


@cython.final
cdef class Graces:
    cdef Turn _turn
    cdef object _open

    cpdef end(self, client_id)
