cimport cython


cdef Py_ssize_t _SPARE_PLACES

cdef class Queue


cdef class Counts:
    cdef public long long hits
    cdef public long long misses
    cdef public long long expired
    cdef public long long ridden
    cdef public long long input_bytes
    cdef public long long output_bytes


cdef class Calls:
    cdef public long long admitted
    cdef public long long extended
    cdef public long long redirected


cdef class PendingReply:
    cdef public Queue queue
    cdef public Py_ssize_t count
    cdef public int protocol
    cdef public double deadline_s
    cdef public bint muted
    cdef public bytes name
    cdef public list names
    cdef public dict rides
    cdef public bytes prefix
    cdef public bytes data
    cdef public object editor

    cdef _begin(
        self, Queue queue, Py_ssize_t count, int protocol, double deadline_s, bint muted, bytes name
    )

    @cython.locals(queue=Queue, data=bytes)
    cpdef resolve(self, list replies, Py_ssize_t start)

    @cython.locals(queue=Queue)
    cpdef fill(self, bytes data)


cdef class Queue:
    cdef public object on_output
    cdef public object on_large
    cdef public object on_error
    cdef public object on_exception
    cdef public object on_answered
    cdef public Counts counts
    cdef public bint closed
    cdef public list output
    cdef public list receipts
    cdef public Py_ssize_t size_bytes
    cdef public Py_ssize_t recount_above_bytes
    cdef public Py_ssize_t taken
    cdef public bint counted
    cdef public Py_ssize_t writing
    cdef public Py_ssize_t riding
    cdef public object on_ridden
    cdef public object read_errors
    cdef PendingReply _last_write
    cdef Py_ssize_t _rides
    cdef list _pending
    cdef Py_ssize_t _head
    cdef object _encode, _error_type

    @cython.locals(pending=PendingReply)
    cpdef PendingReply open(
        self, Py_ssize_t count, int protocol, double deadline_s, bint muted=*, bytes name=*,
        type kind=*
    )

    @cython.locals(pending=PendingReply)
    cpdef PendingReply open_logged(
        self, Py_ssize_t number, list names, dict rides, int protocol, double deadline_s
    )

    cdef _count_errors(self, list names, list replies, Py_ssize_t start)

    @cython.locals(counts=Counts, offset=Py_ssize_t)
    cdef _count_rides(self, dict rides, list replies, Py_ssize_t start)

    cdef _release(self, PendingReply filled)
    cpdef mark_last(self, Py_ssize_t number, PendingReply pending)
    cdef PendingReply first(self)

    @cython.locals(queued=list, output=list, pending=PendingReply)
    cdef _advance(self, PendingReply filled)

    @cython.locals(output=list, data=bytes)
    cpdef bytes take(self)

    cpdef add_receipt(self, receipt)
    cpdef settle_receipts(self, bint is_sent)


@cython.locals(start=Py_ssize_t, pending=PendingReply)
cpdef resolve_all(waiters, list replies)
