cimport cython


@cython.final
cdef class Router:
    cdef dict __dict__
    cdef readonly object node_id, table
    cdef readonly int protocol
    cdef public dict groups
    cdef list _owners

    # The lessons have a replica class of their own.
    cpdef leader_here(self, bucket)
