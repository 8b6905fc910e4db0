cimport cython
from libc.stdint cimport int64_t

from eraft.storage.shadow_pages cimport ShadowPages


cdef class Overlay:
    cdef public object store, generation, digest, key_index
    cdef public bytes data_prefix
    cdef public dict rows, awaited, signalled, arrivals
    cdef public set large
    cdef readonly ShadowPages shadows
    cdef public list _ranges
    cdef public int64_t size_hint, replaced, _work_bytes

    cpdef add_work(self, int64_t work_bytes)

    @cython.locals(rows=dict)
    cpdef get(self, key)

    @cython.locals(rows=dict)
    cpdef head(self, key)

    cpdef put(self, key, row)
    cpdef delete(self, key)

    @cython.locals(rows=dict, pending=Py_ssize_t)
    cdef _change(self, key, row)

    @cython.locals(taken_bytes=int64_t)
    cpdef on_page(self, key, first_number)

    cpdef bint exceeds(self, Py_ssize_t count, int64_t size_bytes) except -1

    @cython.locals(paged=bint)
    cpdef index_key(self, key, row, expiry_ms)
