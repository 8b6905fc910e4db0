"""The log writer thread, which syncs records and then sends their acknowledgements to peers.

`eraft.net.shell` submits each record, and the event loop works on while the disk syncs. This is a
POSIX thread that holds the GIL only to encrypt an answer. So a sync does not wait for Python, nor
Python for a sync. The two threads share a ring of requests, and a `Line` for each peer connection.

The twin `eraft._pure.log.wal_writer` documents the interface, and defines requests, answers, and
quiet requests.
"""

import os

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.ref cimport Py_DECREF, Py_INCREF, PyObject
from libc.errno cimport EAGAIN, EINTR, EIO, errno
from libc.stdint cimport int64_t, uint64_t
from libc.stdlib cimport calloc, free
from posix.time cimport CLOCK_MONOTONIC, clock_gettime, timespec

from eraft.errors import InvariantViolation, StorageError

QUEUE_REQUESTS = _QUEUE
ANSWERS = _ANSWERS

cdef extern from "<sys/socket.h>" nogil:
    int MSG_DONTWAIT, MSG_NOSIGNAL, SHUT_RDWR
    ssize_t send(int fd, const void *data, size_t size, int flags)
    int shutdown(int fd, int how)

cdef extern from "<poll.h>" nogil:
    struct pollfd:
        int fd
        short events, revents
    short POLLOUT
    int poll(pollfd *fds, unsigned long count, int timeout_ms)

cdef extern from "<unistd.h>" nogil:
    int close_fd "close"(int fd)
    ssize_t read(int fd, void *data, size_t size)
    ssize_t write(int fd, const void *data, size_t size)
    int fdatasync(int fd)

cdef extern from "<sys/uio.h>" nogil:
    struct iovec:
        void *iov_base
        size_t iov_len
    ssize_t pwritev(int fd, const iovec *parts, int count, int64_t offset)

cdef extern from "<signal.h>" nogil:
    ctypedef struct sigset_t:
        pass
    int SIG_SETMASK
    int sigfillset(sigset_t *signals)

cdef extern from "<pthread.h>" nogil:
    int pthread_create(
        pthread_t *thread, const void *attributes, void *(*start)(void *) noexcept nogil, void *data
    )
    int pthread_join(pthread_t thread, void **result)
    int pthread_setname_np(pthread_t thread, const char *name)
    int pthread_sigmask(int how, const sigset_t *new, sigset_t *old)
    ctypedef struct pthread_mutex_t:
        pass
    int pthread_mutex_init(pthread_mutex_t *mutex, const void *attributes)
    int pthread_mutex_lock(pthread_mutex_t *mutex)
    int pthread_mutex_trylock(pthread_mutex_t *mutex)
    int pthread_mutex_unlock(pthread_mutex_t *mutex)
    int pthread_mutex_destroy(pthread_mutex_t *mutex)

cdef extern from "<semaphore.h>" nogil:
    ctypedef struct sem_t:
        pass
    int sem_init(sem_t *semaphore, int shared, unsigned int value)
    int sem_post(sem_t *semaphore)
    int sem_wait(sem_t *semaphore)
    int sem_destroy(sem_t *semaphore)

cdef extern from * nogil:
    """
    #define eraft_load(address) __atomic_load_n(address, __ATOMIC_ACQUIRE)
    #define eraft_store(address, value) __atomic_store_n(address, value, __ATOMIC_RELEASE)
    #define eraft_clear(address) __atomic_exchange_n(address, 0, __ATOMIC_ACQ_REL)
    """
    uint64_t eraft_clear(uint64_t *address)
    uint64_t eraft_load(uint64_t *address)
    void eraft_store(uint64_t *address, uint64_t value)

cdef enum:
    _BLOCK_BYTES = 4096

cdef char[_BLOCK_BYTES] _zeros

cdef struct Line:
    # The connection state that both threads share. The mutex is never held for a blocking call.
    pthread_mutex_t mutex
    int fd
    # Whether the log writer must not send, because the event loop has unsent data or encrypts.
    bint held
    # The record layer of its wire, NULL without TLS.
    PyObject *records


cdef void _lock(Line *line) noexcept:
    """Lock the mutex. Release the GIL while waiting, as the log writer may need it to encrypt."""
    if pthread_mutex_trylock(&line.mutex):
        with nogil:
            pthread_mutex_lock(&line.mutex)


cdef ssize_t _send(Line *line, const char *data, size_t size) noexcept nogil:
    """Send as much as the kernel takes; return -1 after an error."""
    cdef ssize_t sent = send(line.fd, data, size, MSG_DONTWAIT | MSG_NOSIGNAL)
    return 0 if sent < 0 and (errno == EAGAIN or errno == EINTR) else sent


cdef bint _send_encrypted(Line *line, const char *data, size_t size) noexcept with gil:
    """Encrypt and send an answer; return whether the kernel has taken all of it."""
    cdef bytes record
    try:
        record = (<RecordLayer>line.records).encrypt(data[:size])
    except Exception:
        return False
    return _send(line, PyBytes_AS_STRING(record), <size_t>len(record)) == len(record)


cdef bint _answer(Line *line, const char *data, size_t size) noexcept nogil:
    """Send an answer from the log writer's thread; return False if the event loop has to.

    If only a part can leave, the connection is shut down. An answer on a broken connection counts
    as sent. So does one that was encrypted, because TLS records must leave in that order.
    """
    cdef ssize_t sent = 0
    cdef pollfd room
    pthread_mutex_lock(&line.mutex)
    room = pollfd(line.fd, POLLOUT, 0)
    if line.held:
        pass
    elif line.records == NULL:
        sent = _send(line, data, size)
        if 0 < sent < <ssize_t>size:
            shutdown(line.fd, SHUT_RDWR)
    elif poll(&room, 1, 0) > 0:
        sent = 1
        if not _send_encrypted(line, data, size):
            shutdown(line.fd, SHUT_RDWR)
    pthread_mutex_unlock(&line.mutex)
    return sent != 0


cdef class Wire:
    def __cinit__(self, int fd, link, transport, RecordLayer records=None):
        self.link = link
        self._transport = transport
        self._records = records
        self._line = <Line *>calloc(1, sizeof(Line))
        if self._line == NULL:
            raise MemoryError
        pthread_mutex_init(&self._line.mutex, NULL)
        self._line.records = NULL if records is None else <PyObject *>records
        # If `dup` raises, `__dealloc__` must not close descriptor 0.
        self._line.fd = -1
        self._line.fd = os.dup(fd)

    def __dealloc__(self):
        if self._line != NULL:
            self.close()
            pthread_mutex_destroy(&self._line.mutex)
            free(self._line)

    cpdef Py_ssize_t send(self, bytes data) except -1:
        cdef ssize_t sent
        cdef int error
        cdef Py_ssize_t size = len(data)
        _lock(self._line)
        sent = _send(self._line, PyBytes_AS_STRING(data), <size_t>size)
        error = errno
        self._line.held = 0 <= sent < size
        pthread_mutex_unlock(&self._line.mutex)
        if sent < 0:
            raise OSError(error, os.strerror(error))
        return sent

    cpdef bint post(self, list frames) except -1:
        cdef bytes frame
        try:
            if self._transport.get_write_buffer_size():
                return False
            if self._records is not None:
                self._hold(True)
                frame = self._records.encrypt(b"".join(frames))
            elif len(frames) == 1:
                frame = frames[0]
            else:
                # Joining the frames would copy them, so the link sends them.
                return False
            sent = self.send(frame)
            if sent < len(frame):
                self._transport.write(memoryview(frame)[sent:])
        except Exception as error:
            self.link.close_on_error(error)
        return True

    cpdef bint lend(self) except -1:
        if self._transport.get_write_buffer_size():
            return False
        self._hold(False)
        return True

    cdef void _hold(self, bint held) noexcept:
        _lock(self._line)
        self._line.held = held
        pthread_mutex_unlock(&self._line.mutex)

    def hold(self):
        self._hold(True)

    def answer(self, bytes data not None):
        cdef const char *start = PyBytes_AS_STRING(data)
        cdef size_t size = <size_t>PyBytes_GET_SIZE(data)
        cdef bint is_sent
        with nogil:
            is_sent = _answer(self._line, start, size)
        return is_sent

    cpdef void close(self) noexcept:
        _lock(self._line)
        if self._line.fd >= 0:
            close_fd(self._line.fd)
            self._line.fd = -1
        pthread_mutex_unlock(&self._line.mutex)

cdef struct Answer:
    Line *line
    const char *data
    size_t size
    bint sent

cdef struct Request:
    int fd
    int64_t offset
    const char *data
    size_t size
    uint64_t position
    # Keeps the answers alive for the thread. The garbage collector does not see this reference, so
    # it never clears them.
    PyObject *kept
    int answers
    Answer[_ANSWERS] answer

cdef struct Shared:
    # A semaphore and atomic counters, no mutex: a thread that is woken never
    # has to wait for the one that woke it. `work` is posted once for each
    # request and once to stop. The loop's thread writes `stopping` and
    # `submitted`, the writer's thread the others. Both clear `quiet`, and the one
    # that finds it set has come first.
    sem_t work
    int eventfd
    uint64_t stopping
    uint64_t submitted
    uint64_t error
    uint64_t durable
    uint64_t done
    uint64_t quiet
    double done_s
    Request[_QUEUE] queue


cdef double _now_s() noexcept nogil:
    cdef timespec now
    clock_gettime(CLOCK_MONOTONIC, &now)
    return now.tv_sec + now.tv_nsec * 1e-9


cdef int _write(const Request *request) noexcept nogil:
    """Write and sync; return 0 or the errno."""
    cdef size_t written = 0
    cdef ssize_t count
    cdef iovec[2] parts
    # Zeros follow up to the end of the block; the twin's `submit` says why.
    parts[1].iov_base = _zeros
    parts[1].iov_len = -(<size_t>request.offset + request.size) & (_BLOCK_BYTES - 1)
    while written < request.size:
        parts[0].iov_base = <char *>request.data + written
        parts[0].iov_len = request.size - written
        count = pwritev(request.fd, parts, 2, request.offset + <int64_t>written)
        if count > 0:
            written += <size_t>count
        elif count == 0:
            return EIO
        elif errno != EINTR:
            return errno
    if fdatasync(request.fd) != 0:
        return errno
    return 0


cdef void *_run(void *data) noexcept nogil:
    cdef Shared *shared = <Shared *>data
    cdef Request *request
    cdef Answer *answer
    cdef uint64_t done = 0
    cdef int error = 0
    cdef int i
    cdef bint sent
    cdef uint64_t one = 1
    while True:
        while sem_wait(&shared.work) != 0:
            pass  # interrupted by a signal
        if done == eraft_load(&shared.submitted):
            if eraft_load(&shared.stopping):
                return NULL
            continue
        request = &shared.queue[done % _QUEUE]
        error = _write(request)
        if error:
            eraft_store(&shared.error, <uint64_t>error)
        else:
            done += 1
            sent = True
            for i in range(request.answers):
                answer = &request.answer[i]
                # Encryption needs the GIL, so it is done here only while the event loop is idle.
                answer.sent = (answer.line.records == NULL or eraft_load(&shared.quiet)) and (
                    _answer(answer.line, answer.data, answer.size)
                )
                sent &= answer.sent
            eraft_store(&shared.durable, request.position)
            eraft_store(&shared.done, done)
            # A quiet request whose answers have all left does not wake the event loop, unless
            # `heard` has cleared the flag first.
            if sent and eraft_load(&shared.quiet):
                shared.done_s = _now_s()
                if eraft_clear(&shared.quiet):
                    continue
        write(shared.eventfd, &one, 8)
        if error:
            return NULL


@cython.no_gc_clear  # `__dealloc__` ends the thread, and needs the attributes
cdef class LogWriter:
    def __cinit__(self, int eventfd):
        cdef sigset_t everything, before
        cdef int error
        self._shared = <Shared *>calloc(1, sizeof(Shared))
        if self._shared == NULL:
            raise MemoryError
        self._shared.eventfd = eventfd
        self._unsent = []
        sem_init(&self._shared.work, 0, 0)
        # The thread inherits the mask: signals stay with Python's threads.
        sigfillset(&everything)
        pthread_sigmask(SIG_SETMASK, &everything, &before)
        error = pthread_create(&self._thread, NULL, _run, self._shared)
        pthread_sigmask(SIG_SETMASK, &before, NULL)
        if error:
            raise OSError(error, f"log writer: cannot start its thread: {os.strerror(error)}")
        pthread_setname_np(self._thread, b"eraft-log")  # for `top -H`
        self._running = True

    def __dealloc__(self):
        if self._shared == NULL:
            return
        self._stop()
        sem_destroy(&self._shared.work)
        free(self._shared)

    def fileno(self):
        return self._shared.eventfd

    cpdef bint heard(self) noexcept:
        cdef uint64_t count
        cdef bint was_quiet = self.quiet
        self.quiet = False
        self.late_s = 0
        # If the writer has cleared the flag first, it has finished without writing the eventfd.
        if was_quiet and not eraft_clear(&self._shared.quiet):
            self.late_s = _now_s() - self._shared.done_s
            return True
        return read(self._shared.eventfd, &count, sizeof(count)) == sizeof(count)

    @property
    def durable(self):
        self._release()
        return eraft_load(&self._shared.durable)

    @property
    def error(self):
        return eraft_load(&self._shared.error)

    @property
    def pending(self):
        self._release()
        return self._submitted - self._released

    cpdef submit(self, int fd, int64_t offset, data, uint64_t position, answers=(), quiet=False):
        cdef Request *request
        cdef Answer *answer
        cdef Wire wire
        cdef Py_buffer *view
        cdef uint64_t error = eraft_load(&self._shared.error)
        if error:
            raise StorageError(f"log writer: failed earlier: {os.strerror(error)}")
        if not self._running:
            raise StorageError("log writer: closed")
        self._release()
        if self._submitted - self._released >= _QUEUE:
            raise InvariantViolation(f"log writer: more than {_QUEUE} requests wait")
        if position <= self._position:
            raise InvariantViolation(
                f"log writer: position {position} does not rise above {self._position}"
            )
        if len(answers) > _ANSWERS:
            raise InvariantViolation(f"log writer: {len(answers)} answers to a request")
        view = &self._views[self._submitted % _QUEUE]
        PyObject_GetBuffer(data, view, PyBUF_SIMPLE)
        request = &self._shared.queue[self._submitted % _QUEUE]
        self._position = position
        self._submitted += 1
        request.fd = fd
        request.offset = offset
        request.data = <const char *>view.buf
        request.size = <size_t>view.len
        request.position = position
        request.answers = 0
        for wire, frame in answers:
            answer = &request.answer[request.answers]
            answer.line = wire._line
            answer.data = PyBytes_AS_STRING(frame)
            answer.size = <size_t>PyBytes_GET_SIZE(frame)
            request.answers += 1
        if request.answers:
            Py_INCREF(answers)
            request.kept = <PyObject *>answers
        if quiet:
            self.quiet = True
            eraft_store(&self._shared.quiet, 1)
        eraft_store(&self._shared.submitted, self._submitted)
        sem_post(&self._shared.work)

    cpdef list take_unsent(self):
        cdef list unsent
        self._release()
        unsent, self._unsent = self._unsent, []
        return unsent

    def close(self):
        self._stop()

    cdef int _stop(self) except -1:
        if self._running:
            self._running = False
            eraft_store(&self._shared.stopping, 1)
            sem_post(&self._shared.work)
            with nogil:
                pthread_join(self._thread, NULL)
        return self._release()

    cdef int _release(self) except -1:
        """Release the data of requests that are written, or never will be."""
        # Both numbers count requests. `Shared.durable`, in contrast, is a position in the log.
        cdef uint64_t durable = eraft_load(&self._shared.done)
        cdef uint64_t done = durable
        cdef int index
        if eraft_load(&self._shared.error):
            # The thread no longer reads any data, not even of requests submitted meanwhile.
            done = self._submitted
        while self._released < done:
            index = <int>(self._released % _QUEUE)
            PyBuffer_Release(&self._views[index])
            if self._shared.queue[index].answers:
                self._release_answers(index, self._released < durable)
            self._released += 1
        return 0

    cdef int _release_answers(self, int index, bint durable) except -1:
        cdef Request *request = &self._shared.queue[index]
        cdef object answers = <object>request.kept
        cdef int i
        # This drops the reference that `submit` took. The local variable has one of its own.
        Py_DECREF(answers)
        for i in range(request.answers):
            if durable and not request.answer[i].sent:
                self._unsent.append(answers[i])
        return 0
