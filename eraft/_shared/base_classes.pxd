cimport cython
from libc.stdint cimport int64_t


cdef double _unbounded_ms
cdef int64_t _last_ms


cdef class Budget:
    cdef public int64_t left_bytes


cdef class TurnBase:
    cdef public int64_t wall_ms
    cdef public double now_s
    cdef public double answer_s
    cdef readonly Budget answer_budget


cdef class ClockBase:
    cdef public double _ms
    cdef public double _at_s
    cdef public double _rate

    @cython.locals(clock_ms=double)
    cpdef int64_t read(self, double now_s) noexcept


cdef class SessionBase:
    cdef public double active_s
    cdef public int protocol
    cdef public object account, blocked, database, last_command, reply_mode, socket, tracker
    cdef public object id, port, subscriptions, transaction, watched
    cdef public Py_ssize_t barriers
    cdef public bint has_popped, input_ended, finishes_exec, is_stale, sends_tokens
    cdef public bint standalone, stored, watch_failed


cdef class MemoryBase:
    cdef public bint scarce


cdef class OwnershipBase:
    cdef public int64_t version
    cdef public bytearray served
    cdef public frozenset fenced


cdef class ReadsBase:
    cdef public list collecting
    cdef public OwnershipBase ownership
    cdef public bint retired
