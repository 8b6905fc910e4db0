from eraft.node.routing.router cimport Router
from eraft.node.turn cimport Turn


cdef class LeaderRoute:
    cdef Turn _turn
    cdef Router _router
    cdef object _bucket, _routed, _named, _found

    cpdef find(self)
