cimport cython
from libc.stdint cimport int64_t


cdef class Overlay:
    cdef public object store, generation, digest, key_index
    cdef public bytes data_prefix
    cdef public dict rows, awaited, signalled
    cdef public set large
    cdef public list _ranges
    cdef public int64_t size_hint, replaced, _work_bytes

    cpdef add_work(self, int64_t work_bytes)

    @cython.locals(rows=dict)
    cpdef get(self, key)

    @cython.locals(rows=dict)
    cpdef head(self, key)

    cpdef put(self, key, row)
    cpdef delete(self, key)

    @cython.locals(rows=dict, pending=Py_ssize_t, counted=bint)
    cdef _change(self, key, row)

    @cython.locals(paged=bint)
    cpdef index_key(self, key, row, expiry_ms)
