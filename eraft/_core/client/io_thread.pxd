"""The I/O thread and its ring of sends, for `sockets`; see io_thread.pyx."""

cimport cython
from libc.stdint cimport int64_t

cdef extern from "<pthread.h>" nogil:
    ctypedef struct pthread_mutex_t:
        pass

cdef extern from "<semaphore.h>" nogil:
    ctypedef struct sem_t:
        pass

cdef struct Send:
    # The mutex guards all fields, and is held during the system call.
    pthread_mutex_t mutex
    bint is_due
    int fd
    const char *data
    Py_ssize_t size, sent


@cython.final
cdef class IoThread:
    cdef readonly bint takes_sends
    cdef public int64_t sends
    cdef Py_ssize_t _min_batch, _capacity
    cdef Send *_ring
    # For each index of the ring: (sender, data, replies), or None once the send is settled.
    cdef list _unsettled
    # The numbers of the newest send, and of the newest one at the last `settle_all`.
    cdef int64_t _submitted, _settled
    # The thread works up to this number, and ends at a negative one. It reads this atomically.
    cdef int64_t _announced
    cdef sem_t _wakes
    cdef int _eventfd
    cdef object _thread

    cpdef void begin_batch(self, Py_ssize_t count) noexcept
    cpdef int64_t submit(self, int fd, bytes data, sender, bytes replies) except -1
    cpdef void end_batch(self) noexcept
    cpdef int settle(self, int64_t number) except -1
    cdef void _announce(self, int64_t number) noexcept
