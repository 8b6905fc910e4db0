cimport cython
from libc.stdint cimport int64_t


cdef class ShadowPages:
    cdef readonly dict sizes
    cdef public int64_t size_bytes, room_bytes, deletions

    @cython.locals(old_bytes=int64_t, size_bytes=int64_t)
    cpdef int64_t note(self, dict rows, bytes key, first_number) except? -1
