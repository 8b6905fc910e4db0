cimport cython
from libc.stdint cimport int64_t

from eraft.storage.overlay cimport Overlay


@cython.final
cdef class Entry:
    cdef public object index, too_large, steps
    cdef public bytes payload, tag
    cdef public bytearray served
    cdef public Py_ssize_t offset, left_bytes, cached_bytes
    cdef public tuple begun
    cdef public bint is_serving, serves


cdef class EntryExecutor:
    cdef readonly Overlay rows
    cdef public object clock_ms, not_owned, tickets
    cdef readonly list failed_at
    cdef bytearray _served
    cdef readonly object _data
    cdef readonly Entry _entry
    cdef readonly bint _answers
    cdef public dict _others

    cdef Entry _new_entry(self, index, payload)

    @cython.locals(entry=Entry)
    cpdef tuple execute_fast_path(self, index, entries, list replies, work_bytes)

    @cython.locals(rows=Overlay, entry=Entry, start=Py_ssize_t, end=Py_ssize_t, stop_bytes=int64_t)
    cdef bint _advance(self, list replies, int64_t work_bytes) except -1

    @cython.locals(entry=Entry)
    cdef bint _execute_next(self, list replies) except -1

    @cython.locals(entry=Entry)
    cdef bint _serve(self) except -1

    @cython.locals(entry=Entry)
    cdef bint _resume(self, steps, list replies) except -1

    @cython.locals(entry=Entry, elements_bytes=Py_ssize_t)
    cdef _add_reply(self, reply, list replies)

    @cython.locals(row_key=bytes, served=bytearray, bucket=int)
    cpdef _execute(self, list args)
