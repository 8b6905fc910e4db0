cimport cython
from libc.stdint cimport int64_t

from eraft._shared.row_state cimport RowState


cdef class Overlay(RowState):
    cdef public object store, generation, staging, events
    cdef readonly bytes _applied_key
    cdef Overlay _beneath
    cdef public list _ranges
    cdef public bint partial, torn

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

    cpdef set_applied(self, index, term, clock_ms, digest=*)
    cpdef bint exceeds(self, Py_ssize_t count, int64_t size_bytes) except -1

    @cython.locals(paged=bint)
    cpdef index_key(self, key, row, expiry_ms)


@cython.locals(copied_bytes=int64_t)
cpdef int64_t work_of(Overlay rows) except? -1
