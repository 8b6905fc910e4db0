"""The write batch that the parser appends fast-path writes to."""

cimport cython
from libc.stdint cimport uint64_t


@cython.final
cdef class WriteBatch:
    cdef readonly bytes prefix
    cdef public set large_rows
    cdef public object may_be_paged
    cdef public bytearray bucket_states
    cdef readonly Py_ssize_t count
    cdef readonly Py_ssize_t size_bytes
    cdef readonly list waiters
    cdef readonly double deadline_s
    cdef object _on_waiter
    cdef bint _armed
    cdef Py_ssize_t _wake_bytes
    cdef Py_ssize_t _limit_bytes
    cdef Py_ssize_t _charged_bytes
    cdef Py_ssize_t _capacity
    cdef unsigned char *_data

    cdef const unsigned char *data(self) noexcept
    cdef bint is_full(self) noexcept
    cpdef add(self, args)
    cpdef charge(self, Py_ssize_t size_bytes)
    cpdef list take_waiters(self)
    cpdef bytes take(self, uint64_t ts_ms)
    cpdef clear(self)
    cpdef int enqueue(self, waiter) except -1
    cpdef rearm(self, Py_ssize_t size_bytes)
    cdef unsigned char *room(self, Py_ssize_t size_bytes) except NULL


cdef bytes row_key(WriteBatch batch, int bucket, const unsigned char *key, Py_ssize_t size)
