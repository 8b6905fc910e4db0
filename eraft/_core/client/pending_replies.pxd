"""The pending replies of a connection."""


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

    cdef int put(self, bytes data) except -1
    cdef int _resolve(self, list replies, Py_ssize_t start) except -1
    cdef int _count_errors(self, list replies, Py_ssize_t start) except -1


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
    # Those before the head have left.
    cdef list _pending
    cdef Py_ssize_t _head

    cpdef PendingReply open(
        self, Py_ssize_t count, int protocol, double deadline_s, bint muted=*, bytes name=*
    )
    cpdef PendingReply open_logged(
        self, Py_ssize_t number, list names, dict rides, int protocol, double deadline_s
    )
    cdef Py_ssize_t length(self) noexcept
    cdef PendingReply first(self)
    cpdef bytes take(self)
    cpdef settle_receipts(self, bint is_sent)
