# cython: boundscheck=True, wraparound=True
"""Compiled twin of `eraft._pure.client.shared_state`, which has the documentation."""

from libc.stdint cimport INT64_MAX

from eraft._pure.client.shared_state import UNBOUNDED_MS

cdef double _unbounded_ms = UNBOUNDED_MS


cdef class Budget:
    def __init__(self, int64_t work_bytes):
        self.left_bytes = work_bytes

    @property
    def spent(self):
        return self.left_bytes <= 0


cdef class TurnBase:
    def __init__(self, int64_t wall_ms, double now_s, double answer_s, Budget budget not None):
        self.wall_ms = wall_ms
        self.now_s = now_s
        self.answer_s = answer_s
        self.answer_budget = budget


cdef class ClockBase:
    def __init__(self, double now_s):
        self._at_s = now_s
        self._rate = 1000.0

    cpdef int64_t read(self, double now_s) noexcept:
        cdef double clock_ms = self._ms + (now_s - self._at_s) * self._rate
        return <int64_t>clock_ms if clock_ms < _unbounded_ms else INT64_MAX


cdef class SessionBase:
    def __cinit__(self, *_, **__):
        self.protocol = 2


cdef class MemoryBase:
    pass


cdef class OwnershipBase:
    pass


cdef class ReadsBase:
    def __init__(self):
        self.collecting = []
