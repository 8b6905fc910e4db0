"""Connection input: the fast path from the bytes of a client to its groups."""

from libc.stdint cimport int64_t

from eraft._shared.base_classes cimport MemoryBase, SessionBase, TurnBase
from eraft._core.client.resp cimport Parser
from eraft._shared.pending_replies cimport Counts, Queue, PendingReply


cdef class Callbacks:
    cdef object on_command
    cdef object on_oversized
    cdef object on_protocol_error
    cdef object on_redirected
    cdef object on_queued
    cdef object buffer_input
    cdef object count_unanswered
    cdef object parse_input
    cdef object wait_for_turn
    cdef object resume_later


cdef class PendingRead(PendingReply):
    cdef public ConnectionInput client
    cdef public list keys
    cdef public int64_t shape
    cdef public int64_t ownership
    cdef public bint after_writes
    cdef public int64_t barrier
    cdef public int64_t now_ms

    cdef int _begin_read(
        self, ConnectionInput client, list keys, int64_t shape, int64_t ownership, double deadline_s
    ) except -1


cdef class ConnectionInput:
    cdef public Parser parser
    cdef public Queue replies
    cdef public SessionBase session
    cdef public MemoryBase memory
    cdef public Counts counts
    cdef public bint closed
    cdef public bint output_full
    cdef public bint blocked
    cdef public object awaits
    cdef public object query_buffer
    cdef public Py_ssize_t reads
    cdef public Py_ssize_t unanswered_bytes
    cdef public bint reads_large
    cdef public dict postponed
    cdef bint _after_writes
    cdef list _batches
    cdef list _shards
    cdef TurnBase _turn
    cdef type _read_type
    cdef Callbacks _callbacks

    cdef int take(self, const unsigned char *data, Py_ssize_t size) except -1
    cpdef int admit(self, list items) except -1
    cdef int _read_keys(self, int64_t subject, list keys) except -1
    cpdef bint begin_read(self) except -1
    cpdef int on_read_done(self) except -1
