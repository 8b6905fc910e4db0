# cython: nonecheck=True
"""Compiled twin of `eraft._pure.client.pending_replies`, which has the documentation."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE

from eraft._core.wire.reply cimport encode

from eraft._core.wire.reply import ReplyError
from eraft._pure.client.pending_replies import Waiter  # no-cython-lint

cdef enum:
    # The offset of the head at which the pending replies move to the front of the list.
    MAX_HEAD = 64

cdef object _error = ReplyError


cdef class Counts:
    pass


cdef class Calls:
    pass


cdef class PendingReply:
    def __init__(
        self, Queue queue not None, Py_ssize_t count, int protocol, double deadline_s,
        bint muted=False, bytes name=b"",
    ):
        self.queue = queue
        self.count = count
        self.protocol = protocol
        self.deadline_s = deadline_s
        self.muted = muted
        self.name = name

    @property
    def whole(self):
        return self

    cdef int _resolve(self, list replies, Py_ssize_t start) except -1:
        cdef bytes data
        try:
            if self.data is None and not self.queue.closed:
                data = encode(replies, start, start + self.count, self.protocol)
                if self.names is not None:
                    self._count_errors(replies, start)
                if self.rides and self.queue.counts is not None:
                    _count_rides(self.queue.counts, self.rides, replies, start)
                self.put(self.prefix + data if self.prefix else data)
        except Exception as error:
            self.queue.on_exception(error)
        return 0

    cdef int _count_errors(self, list replies, Py_ssize_t start) except -1:
        cdef Py_ssize_t i
        for i in range(min(self.count, len(self.names))):
            if type(replies[start + i]) is _error:
                self.queue.on_error(self.names[i], encode(replies, start + i, start + i + 1, 2))
        return 0

    def resolve(self, list replies not None, Py_ssize_t start):
        self._resolve(replies, start)

    def fail(self, error):
        cdef list replies = [error] * self.count
        for offset in self.rides or ():
            replies[offset] = self.queue.read_errors.get(error, error)
        self._resolve(replies, 0)

    def fill(self, bytes data not None):
        self.put(data)

    cdef int put(self, bytes data) except -1:
        cdef Queue queue = self.queue
        if self.data is not None:
            return 0
        if self.editor is not None:
            self.editor.on_reply(self, data)
            return 0
        if PyBytes_GET_SIZE(self.name) and PyBytes_AS_STRING(data)[0] == b"-":
            queue.on_error(self.name, data)
        if self.muted or queue.closed:
            data = b""
        self.data = data
        queue.size_bytes += PyBytes_GET_SIZE(data)
        if queue.size_bytes > queue.recount_above_bytes:
            queue.on_large()
        if self is queue._last_write:
            queue.writing, queue._last_write = 0, None
        if self.rides:
            _end_ride(queue)
        return _advance(queue, self)


cdef int _count_rides(Counts counts, dict rides, list replies, Py_ssize_t start) except -1:
    cdef Py_ssize_t offset
    counts.ridden += len(rides)
    for offset, missing in rides.items():
        reply = replies[start + offset]
        if reply is missing or (missing is not None and reply == missing):
            counts.misses += 1
        elif type(reply) is not _error:
            counts.hits += 1
    return 0


cdef int _end_ride(Queue queue) except -1:
    queue._rides -= 1
    if queue._rides == 0:
        queue.riding = 0
        if queue.on_ridden is not None:
            on_ridden, queue.on_ridden = queue.on_ridden, None
            on_ridden()
    return 0


cdef int _advance(Queue queue, PendingReply filled) except -1:
    cdef list queued = queue._pending, output
    cdef PendingReply pending
    if queue.first() is not filled:
        return 0
    output = queue.output
    if not output:
        queue.on_output()
    while queue._head < len(queued):
        pending = <PendingReply>queued[queue._head]
        if pending.data is None:
            break
        output.append(pending.data)
        queued[queue._head] = None
        queue._head += 1
    if queue._head == len(queued):
        queued.clear()
        queue._head = 0
        if queue.on_answered is not None:
            on_answered, queue.on_answered = queue.on_answered, None
            on_answered()
    elif queue._head >= MAX_HEAD:
        del queued[:queue._head]
        queue._head = 0
    return 0


cdef class Queue:
    def __init__(self, on_output, on_large, on_error, on_exception):
        self.on_output = on_output
        self.on_large = on_large
        self.on_error = on_error
        self.on_exception = on_exception
        self.read_errors = {}
        self.output = []
        self.receipts = []
        self._pending = []

    def __len__(self):
        return self.length()

    cpdef PendingReply open(
        self, Py_ssize_t count, int protocol, double deadline_s, bint muted=False, bytes name=b""
    ):
        cdef PendingReply pending = PendingReply.__new__(PendingReply)
        pending.queue = self
        pending.count = count
        pending.protocol = protocol
        pending.deadline_s = deadline_s
        pending.muted = muted
        pending.name = name
        self._pending.append(pending)
        return pending

    cpdef PendingReply open_logged(
        self, Py_ssize_t number, list names, dict rides, int protocol, double deadline_s
    ):
        cdef PendingReply pending = self.open(len(names), protocol, deadline_s)
        pending.names, pending.rides = names, rides
        if rides:
            self.riding = number
            self._rides += 1
        if rides is None or len(rides) < len(names):
            self.writing, self._last_write = number, pending
        return pending

    cdef Py_ssize_t length(self) noexcept:
        return len(self._pending) - self._head

    def add(self, PendingReply pending not None):
        self._pending.append(pending)

    def mark_last(self, Py_ssize_t number, PendingReply pending not None):
        self.writing, self._last_write = number, pending

    def add_before(self, PendingReply pending not None, PendingReply other not None):
        self._pending.insert(self._pending.index(pending), other)

    def add_behind(self, PendingReply pending not None, PendingReply other not None):
        self._pending.insert(self._pending.index(pending) + 1, other)

    def holds(self, PendingReply pending not None):
        return pending in self._pending[self._head:]

    @property
    def head(self):
        return self.first()

    @property
    def last_unanswered(self):
        cdef Py_ssize_t i
        for i in range(len(self._pending) - 1, self._head - 1, -1):
            if (<PendingReply>self._pending[i]).data is None:
                return self._pending[i]
        return None

    cdef PendingReply first(self):
        return <PendingReply>self._pending[self._head] if self._head < len(self._pending) else None

    cpdef bytes take(self):
        cdef list output = self.output
        cdef bytes data
        self.output = []
        data = output[0] if len(output) == 1 else b"".join(output)
        self.size_bytes -= PyBytes_GET_SIZE(data)
        self.taken += 1
        if self.counts is not None:
            self.counts.output_bytes += PyBytes_GET_SIZE(data)
        return data

    cpdef settle_receipts(self, bint is_sent):
        cdef list receipts = self.receipts
        self.receipts = []
        for receipt in receipts:
            receipt(is_sent)

    def clear(self):
        self.output = []
        self.on_answered = self.on_ridden = self._last_write = None
        self._pending.clear()
        self._head = 0
        self.size_bytes = 0


def resolve_all(waiters, list replies not None):
    cdef Py_ssize_t start = 0
    cdef PendingReply pending
    for waiter in waiters:
        if type(waiter) is PendingReply:
            pending = <PendingReply>waiter
            pending._resolve(replies, start)
            start += pending.count
        else:
            waiter.resolve(replies, start)
            start += waiter.count
