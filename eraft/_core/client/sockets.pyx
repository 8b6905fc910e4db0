# cython: nonecheck=True
"""The sockets of all clients in one epoll set: reads requests and sends replies.

An asyncio transport would cost several Python calls for each read and write. So the event loop
watches only the epoll descriptor. The shell calls `Sockets.receive` when that is readable, and
`Sockets.flush` when replies wait. Input goes straight to `connection_input`. Only flow control,
errors and closing call the Python classes in `eraft.net.clients`.

The twin `eraft._pure.client.sockets` documents the interface.
"""

import os

from cpython.buffer cimport PyBUF_SIMPLE, PyBUF_WRITABLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.dict cimport PyDict_Keys
from libc.errno cimport EAGAIN, EINTR, errno
from libc.stdint cimport int64_t, uint32_t

from eraft import limits
from eraft._core.client.connection_input cimport ConnectionInput
from eraft._core.client.io_thread cimport IoThread
from eraft._core.wire.tls_records cimport RecordLayer

cdef extern from "<sys/epoll.h>" nogil:
    ctypedef union epoll_data_t:
        int fd
    struct epoll_event:
        uint32_t events
        epoll_data_t data
    int EPOLL_CLOEXEC, EPOLL_CTL_ADD, EPOLL_CTL_DEL, EPOLL_CTL_MOD
    uint32_t EPOLLIN, EPOLLOUT, EPOLLET
    int epoll_create1(int flags)
    int epoll_ctl(int epoll, int operation, int fd, epoll_event *event)
    int epoll_wait(int epoll, epoll_event *events, int max_events, int timeout_ms)

cdef extern from "<poll.h>" nogil:
    struct pollfd:
        int fd
        short events, revents
    short POLLRDHUP
    int poll(pollfd *fds, unsigned long count, int timeout_ms)

cdef extern from "<sys/socket.h>" nogil:
    int MSG_NOSIGNAL
    Py_ssize_t recv(int fd, void *data, size_t size, int flags)
    Py_ssize_t send(int fd, const void *data, size_t size, int flags)

cdef extern from "<sys/ioctl.h>" nogil:
    unsigned long TIOCOUTQ
    int ioctl(int fd, unsigned long request, ...)

cdef extern from "<unistd.h>" nogil:
    int close_fd "close"(int fd)

cdef enum:
    MAX_EVENTS = 1024
    MAX_BATCH_BYTES = 65536
    SHORT_SEND = -1  # in place of a descriptor, in the event of the I/O thread


cdef int _max_events = min(MAX_EVENTS, limits.SOCKETS_AT_ONCE)
cdef Py_ssize_t _batch_bytes = min(MAX_BATCH_BYTES, limits.TLS_BATCH_BYTES)
cdef Py_ssize_t _round_bytes = limits.TLS_ROUND_BYTES
cdef Py_ssize_t _uncounted_bytes = limits.UNCOUNTED_BYTES
cdef Py_ssize_t _max_pending = limits.CLIENT_PENDING_REPLIES
cdef Py_ssize_t _submitted_bytes = limits.IO_THREAD_SEND_BYTES


cdef object _error():
    return OSError(errno, os.strerror(errno))


cpdef int count_unacknowledged(int fd) except -1:
    cdef int size_bytes = 0
    if ioctl(fd, TIOCOUTQ, &size_bytes) < 0:
        raise _error()
    return size_bytes


cdef bint _holds_input(ConnectionInput client_input, Py_ssize_t size) except -1:
    """Return whether a connection whose parsing waits may need flow control for its input."""
    return client_input.awaits is not None and (
        client_input.parser.buffered() > 0 or size > _uncounted_bytes
        or client_input.memory.scarce
    )


cdef class Socket:
    cdef readonly int fd
    cdef public object connection
    cdef public ConnectionInput client_input
    cdef public Py_ssize_t unsent_bytes
    cdef readonly int64_t written_bytes
    cdef int64_t _acknowledged_bytes
    cdef public bint splits_next, is_local
    cdef public RecordLayer records
    cdef public bint _closing, _lost
    # The TLS records that are being sent, or None. `_batch_sent` bytes of them have left, and they
    # encrypt `_batch_plaintext` bytes.
    cdef bytes _batch
    cdef Py_ssize_t _batch_sent, _batch_plaintext
    cdef IoThread _thread
    cdef int64_t _send_number

    def __init__(self, int fd, connection):
        self.fd = fd
        self.connection = connection

    cpdef int settle(self) except -1:
        cdef int64_t number = self._send_number
        if number:
            self._send_number = 0
            self._thread.settle(number)
        return 0

    cdef bint _submit(self, bytes replies) except -1:
        cdef bytes data
        if (
            self._thread is None or not self._thread.takes_sends or self.splits_next
            or self._batch is not None or not 0 < len(replies) <= _submitted_bytes
        ):
            return False
        data = replies if self.records is None else self.records.encrypt(replies)
        self._send_number = self._thread.submit(self.fd, data, self, replies)
        self.written_bytes += len(data)
        return True

    def take_back(self, bytes data not None, bytes replies not None, Py_ssize_t sent):
        self.written_bytes -= len(data) - sent
        if self.records is not None:
            # Plaintext counts as sent only once all of its records have left.
            self._batch = data
            self._batch_sent = sent
            self._batch_plaintext = len(replies)
            sent = 0
        self.on_short_send(memoryview(replies)[sent:])

    cdef Py_ssize_t _send(self, const void *data, Py_ssize_t size) except -1:
        cdef Py_ssize_t sent
        # Linux delays the ACK of one small segment, but not that of two.
        if self.splits_next and size > 1:
            self.splits_next = False
            # The rest follows only if the kernel has taken the first byte.
            return self._send(data, 1) and 1 + self._send(<const char *>data + 1, size - 1)
        sent = send(self.fd, data, <size_t>size, MSG_NOSIGNAL)
        if sent >= 0:
            self.written_bytes += sent
            return sent
        if errno == EAGAIN or errno == EINTR:
            return 0
        raise _error()

    cdef Py_ssize_t _send_encrypted(self, data) except -1:
        """Encrypt and send `data`; return how much of the plaintext has left in whole batches."""
        cdef Py_ssize_t done = 0
        cdef Py_ssize_t size = len(data)
        cdef Py_ssize_t left
        while True:
            if self._batch is None:
                piece = data
                if done or size > _batch_bytes:
                    piece = memoryview(data)[done:done + _batch_bytes]
                self._batch = self.records.encrypt(piece)
                self._batch_sent = 0
                self._batch_plaintext = len(piece)
            left = PyBytes_GET_SIZE(self._batch) - self._batch_sent
            if left:
                self._batch_sent += self._send(
                    PyBytes_AS_STRING(self._batch) + self._batch_sent, left
                )
            if self._batch_sent < PyBytes_GET_SIZE(self._batch):
                return done
            self._batch = None
            done += self._batch_plaintext
            # A call without data goes on until the messages of TLS itself have left.
            if done >= size and (size or not self.records.outgoing.pending):
                return done

    @property
    def blocked(self):
        return self._batch is not None

    def is_closing(self):
        return self._closing

    def has_eof(self):
        return self._lost or Socket._reports(self, POLLRDHUP)

    def count_acknowledged(self):
        cdef int missing_bytes
        Socket.settle(self)
        if not self._lost:
            missing_bytes = 0 if self.is_local else count_unacknowledged(self.fd)
            self._acknowledged_bytes = self.written_bytes - missing_bytes
        return self._acknowledged_bytes

    cpdef bint _reports(self, short events) except -1:
        cdef pollfd asked = pollfd(self.fd, events, 0)
        while poll(&asked, 1, 0) < 0:
            if errno != EINTR:
                raise _error()
        return asked.revents != 0

    def send(self, data):
        cdef Py_buffer view
        if type(data) is bytes and self._submit(data):
            return len(data)
        if self.records is not None:
            return self._send_encrypted(data)
        PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
        try:
            return self._send(view.buf, view.len)
        finally:
            PyBuffer_Release(&view)


cdef int _report_no_input(Socket socket, Py_ssize_t result) except -1:
    """Called with a result of `recv` that is 0 or less."""
    if result == 0:
        socket.on_end()
    elif errno != EAGAIN and errno != EINTR:
        socket.on_broken(_error())
    return 0


cdef class Endpoint:
    cdef public object transport
    cdef public bint closing
    cdef public bint paused
    cdef dict _unflushed

    def __init__(self, Sockets sockets not None):
        self._unflushed = sockets.unflushed

    def on_output(self):
        self._unflushed[self] = None


cdef class Sockets:
    cdef readonly dict unflushed
    cdef readonly IoThread thread
    cdef int _epoll
    cdef dict _sockets
    cdef object _buffer
    cdef Py_buffer _view
    cdef bint _open
    cdef epoll_event[MAX_EVENTS] _events

    def __cinit__(self, buffer):
        self._sockets = {}
        self.unflushed = {}
        self._buffer = buffer
        PyObject_GetBuffer(buffer, &self._view, PyBUF_WRITABLE)
        self._epoll = epoll_create1(EPOLL_CLOEXEC)
        if self._epoll < 0:
            error = _error()
            PyBuffer_Release(&self._view)
            raise error
        self._open = True

    def __del__(self):
        # `__dealloc__` is too late in a cycle: by then the collector has dropped the view without
        # releasing it, or has cleared the memoryview that exports it.
        self.close()

    def close(self):
        if self._open:
            self._open = False
            if self.thread is not None:
                self.thread.close()
            close_fd(self._epoll)
            PyBuffer_Release(&self._view)
            self._buffer = None

    def fileno(self):
        return self._epoll

    def use(self, IoThread thread not None):
        cdef epoll_event event
        self.thread = thread
        event.events = EPOLLIN | EPOLLET
        event.data.fd = SHORT_SEND
        if epoll_ctl(self._epoll, EPOLL_CTL_ADD, thread.fileno(), &event) != 0:
            raise _error()

    def watch(self, Socket socket not None, bint read, bint write):
        cdef epoll_event event
        cdef int operation = EPOLL_CTL_MOD if socket.fd in self._sockets else EPOLL_CTL_ADD
        event.events = (EPOLLIN if read else 0) | (EPOLLOUT if write else 0)
        event.data.fd = socket.fd
        if event.events == 0:
            if operation == EPOLL_CTL_ADD:
                return
            del self._sockets[socket.fd]
            operation = EPOLL_CTL_DEL
        else:
            self._sockets[socket.fd] = socket
            socket._thread = self.thread
        if epoll_ctl(self._epoll, operation, socket.fd, &event) != 0:
            raise _error()

    def receive(self):
        cdef int count = epoll_wait(self._epoll, self._events, _max_events, 0) if self._open else 0
        cdef int i, fd
        cdef uint32_t events
        cdef Socket socket
        for i in range(count):
            fd = self._events[i].data.fd
            events = self._events[i].events
            socket = self._sockets.get(fd)
            # Either the I/O thread reports a short send, or an earlier event has closed the socket.
            if socket is None:
                if fd == SHORT_SEND:
                    self.thread.settle_all()
                continue
            # The socket is writable or broken, and a send will tell which.
            if events & ~EPOLLIN:
                socket.on_writable()
                if fd not in self._sockets:
                    continue
            if events & EPOLLIN:
                if socket.records is None:
                    self._receive(socket)
                else:
                    # Decryption cannot be put off as parsing can, so the sockets share a limit.
                    self._receive_encrypted(socket, min(_batch_bytes, _round_bytes // count))

    cdef int _receive(self, Socket socket) except -1:
        cdef Py_ssize_t size = recv(socket.fd, self._view.buf, <size_t>self._view.len, 0)
        return self._deliver(socket, size) if size > 0 else _report_no_input(socket, size)

    cdef int _receive_encrypted(self, Socket socket, Py_ssize_t share_bytes) except -1:
        cdef char[MAX_BATCH_BYTES] data
        cdef RecordLayer records = socket.records
        cdef Py_ssize_t size = 0 if records.ended else recv(socket.fd, data, share_bytes, 0)
        if size <= 0:
            return _report_no_input(socket, size)
        try:
            size = records.decrypt_from(data, size, self._buffer)
        except OSError as error:
            socket.on_broken(error)
            return 0
        if size:
            self._deliver(socket, size)
        if records.ended or records.outgoing.pending:
            socket.on_tls_message()
        return 0

    cdef int _deliver(self, Socket socket, Py_ssize_t size) except -1:
        """Pass the first `size` bytes of the receive buffer to a connection."""
        cdef ConnectionInput client_input = socket.client_input
        # The connection's own method takes a full buffer, and any input before it has started.
        if client_input is None or size == self._view.len:
            socket.connection.buffer_updated(size)
        else:
            try:
                # Afterwards `taken_in` does the flow control, but only if one of these signs calls
                # for it.
                client_input.take(<const unsigned char *>self._view.buf, size)
                if (
                    client_input.closed or _holds_input(client_input, size)
                    or client_input.query_buffer is not None
                    or len(client_input.replies) > _max_pending
                    or client_input.parser.buffered() > _uncounted_bytes
                    or (client_input.replies.counted and client_input.memory.scarce)
                ):
                    socket.connection.taken_in(size)
            except Exception as error:
                socket.connection.on_input_error(error)
        return 0

    def flush(self):
        cdef list connections
        if not self.unflushed:
            return
        connections = PyDict_Keys(self.unflushed)
        self.unflushed.clear()
        if self.thread is not None:
            self.thread.begin_batch(len(connections))
        for connection in connections:
            try:
                if not self._flush(<Endpoint?>connection):
                    connection.flush()
            except Exception as error:
                connection.close_on_error(error)
        if self.thread is not None:
            self.thread.end_batch()

    cdef bint _flush(self, Endpoint connection) except -1:
        """Send the replies of a connection; return False if its own `flush` has to follow."""
        cdef object transport = connection.transport
        cdef Socket socket
        cdef ConnectionInput client_input
        cdef bytes data
        cdef Py_ssize_t sent
        if connection.closing or connection.paused or not isinstance(transport, Socket):
            return False
        socket = <Socket>transport
        Socket.settle(socket)
        client_input = socket.client_input
        # A `counted` connection has so many replies that they count towards the clients' memory.
        if client_input is None or socket.unsent_bytes or client_input.replies.counted:
            return False
        if not client_input.replies.output:
            # These receipts are callbacks that wait until the kernel has the output.
            return not client_input.replies.receipts
        data = client_input.replies.take()
        try:
            if socket._submit(data):
                sent = PyBytes_GET_SIZE(data)
            elif socket.records is None:
                sent = socket._send(PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))
            else:
                sent = socket._send_encrypted(data)
        except OSError as error:
            socket.on_broken(error)
            return True
        if sent < PyBytes_GET_SIZE(data):
            transport.keep(memoryview(data)[sent:])
            return False
        if client_input.replies.receipts:
            client_input.replies.settle_receipts(True)
        return True
