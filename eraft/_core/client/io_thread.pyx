"""The I/O thread, which takes the `send` calls for replies off the event loop of a busy node.

`sockets` submits each send, and settles it before it uses that socket again.

The sends are in a ring, and each has a mutex: the thread that locks a send first makes the call.
The I/O thread holds the GIL only to start and to end.

The twin `eraft._pure.client.io_thread` documents the interface.
"""

import os
from threading import Thread

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING
from libc.stdint cimport int64_t, uint64_t
from libc.stdlib cimport calloc, free

from eraft import limits

cdef extern from "<sys/socket.h>" nogil:
    int MSG_NOSIGNAL
    Py_ssize_t send(int fd, const void *data, size_t size, int flags)

cdef extern from "<sys/eventfd.h>" nogil:
    int eventfd_write(int fd, uint64_t value)

cdef extern from "<pthread.h>" nogil:
    ctypedef struct pthread_t:
        pass
    pthread_t pthread_self()
    int pthread_setname_np(pthread_t thread, const char *name)
    int pthread_mutex_init(pthread_mutex_t *mutex, const void *attributes)
    int pthread_mutex_lock(pthread_mutex_t *mutex)
    int pthread_mutex_unlock(pthread_mutex_t *mutex)

cdef extern from "<semaphore.h>" nogil:
    int sem_init(sem_t *semaphore, int shared, unsigned int value)
    int sem_post(sem_t *semaphore)
    int sem_wait(sem_t *semaphore)

cdef extern from * nogil:
    int ACQUIRE "__ATOMIC_ACQUIRE", RELEASE "__ATOMIC_RELEASE"
    int64_t atomic_load "__atomic_load_n"(int64_t *address, int order)
    void atomic_store "__atomic_store_n"(int64_t *address, int64_t value, int order)

cdef enum:
    WAKE_SENDS = 64  # a long batch wakes the thread after this many sends, before it ends


cdef bint _send_if_due(Send *it, int eventfd) noexcept nogil:
    """Make a send, unless the other thread has made it; return whether this call did."""
    cdef bint was_due
    pthread_mutex_lock(&it.mutex)
    was_due, it.is_due = it.is_due, False
    if was_due:
        it.sent = max(0, send(it.fd, it.data, <size_t>it.size, MSG_NOSIGNAL))
        if it.sent < it.size:
            eventfd_write(eventfd, 1)
    pthread_mutex_unlock(&it.mutex)
    return was_due


@cython.final
cdef class IoThread:
    def __cinit__(self, Py_ssize_t min_batch):
        cdef Py_ssize_t index
        self._min_batch = min_batch
        self._capacity = limits.IO_THREAD_SENDS
        self._unsettled = [None] * self._capacity
        self._ring = <Send *>calloc(self._capacity, sizeof(Send))
        if self._ring == NULL:
            raise MemoryError
        for index in range(self._capacity):
            pthread_mutex_init(&self._ring[index].mutex, NULL)
        sem_init(&self._wakes, 0, 0)
        self._eventfd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._thread = Thread(target=self._run, name="eraft-io", daemon=True)

    def __dealloc__(self):
        free(self._ring)  # a thread that runs has a reference to this object

    def start(self):
        self._thread.start()

    def fileno(self):
        return self._eventfd

    cpdef void begin_batch(self, Py_ssize_t count) noexcept:
        self.takes_sends = count >= self._min_batch

    cpdef int64_t submit(self, int fd, bytes data, sender, bytes replies) except -1:
        cdef int64_t number = self._submitted + 1
        cdef Py_ssize_t index = number % self._capacity
        cdef Py_ssize_t size = len(data)
        cdef Send *it = &self._ring[index]
        # Complete the older send that has this index of the ring.
        self.settle(number - self._capacity)
        self._unsettled[index] = sender, data, replies
        self._submitted = number
        pthread_mutex_lock(&it.mutex)
        it.fd = fd
        it.data = PyBytes_AS_STRING(data)
        it.size = size
        it.is_due = True
        pthread_mutex_unlock(&it.mutex)
        if number - self._announced >= WAKE_SENDS:
            self._announce(number)
        return number

    cpdef void end_batch(self) noexcept:
        if self.takes_sends and self._announced < self._submitted:
            self._announce(self._submitted)
        self.takes_sends = False

    cdef void _announce(self, int64_t number) noexcept:
        atomic_store(&self._announced, number, RELEASE)
        sem_post(&self._wakes)

    cpdef int settle(self, int64_t number) except -1:
        cdef Py_ssize_t index = number % self._capacity
        cdef Send *it = &self._ring[index]
        cdef tuple unsettled = self._unsettled[index]
        # A send whose index a later one has taken was settled then.
        if unsettled is None or number <= self._submitted - self._capacity:
            return 0
        self._unsettled[index] = None
        if not _send_if_due(it, self._eventfd):
            self.sends += 1
        if it.sent < it.size:
            sender, data, replies = unsettled
            sender.take_back(data, replies, it.sent)
        return 0

    def settle_all(self):
        cdef int64_t number
        cdef int64_t newest = self._submitted
        for number in range(newest, max(self._settled, newest - self._capacity), -1):
            self.settle(number)
        self._settled = newest

    def close(self):
        if self._eventfd < 0:
            return
        self.settle_all()
        if self._thread.is_alive():
            # A negative number ends the thread.
            self._announce(-1)
            self._thread.join()
        os.close(self._eventfd)
        self._eventfd = -1

    @cython.cdivision(True)
    def _run(self):
        cdef int64_t number = 0
        cdef int64_t announced = 0
        with nogil:
            pthread_setname_np(pthread_self(), b"eraft-io")  # for `top -H`
            while announced >= 0:
                while number < announced:
                    number += 1
                    _send_if_due(&self._ring[number % self._capacity], self._eventfd)
                sem_wait(&self._wakes)
                announced = atomic_load(&self._announced, ACQUIRE)
