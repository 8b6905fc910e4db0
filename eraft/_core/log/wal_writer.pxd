"""The log writer and its peer connections, for compiled callers; see wal_writer.pyx."""

from libc.stdint cimport int64_t, uint64_t

from eraft._core.wire.tls_records cimport RecordLayer

cdef enum:
    _QUEUE = 16
    _ANSWERS = 4

cdef extern from "<pthread.h>" nogil:
    ctypedef struct pthread_t:
        pass

cdef struct Line
cdef struct Shared


cdef class Wire:
    cdef readonly object link
    cdef object _transport
    cdef RecordLayer _records
    cdef Line *_line

    cpdef Py_ssize_t send(self, bytes data) except -1
    cpdef bint post(self, list frames) except -1
    cpdef bint lend(self) except -1
    cdef void _hold(self, bint held) noexcept
    cpdef void close(self) noexcept


cdef class LogWriter:
    cdef readonly bint quiet
    cdef readonly double late_s
    cdef Shared *_shared
    cdef pthread_t _thread
    cdef bint _running
    cdef uint64_t _position, _submitted, _released
    # Keeps the data of each request alive and in index until it is written.
    cdef Py_buffer[_QUEUE] _views
    cdef list _unsent

    cpdef bint heard(self) noexcept
    cpdef submit(self, int fd, int64_t offset, data, uint64_t position, answers=*, quiet=*)
    cpdef list take_unsent(self)
    cdef int _stop(self) except -1
    cdef int _release(self) except -1
    cdef int _release_answers(self, int index, bint durable) except -1
