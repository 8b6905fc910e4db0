cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
from eraft.storage.overlay cimport Overlay


@cython.final
cdef class Writing:
    cdef dict __dict__
    cdef dict _replicas

    @cython.locals(rows=Overlay, rows_limit=int64_t, bytes_limit=int64_t, many=bint)
    cpdef write_meanwhile(self)
