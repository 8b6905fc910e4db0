cimport cython
from libc.stdint cimport int64_t, uint64_t


@cython.final
cdef class ShadowPages:
    cdef readonly dict sizes
    cdef public int64_t size_bytes, room_bytes, deletions

    @cython.locals(old_bytes=int64_t, size_bytes=int64_t)
    cpdef int64_t note(self, dict rows, bytes key, bytes row, uint64_t first_number) except? -1
