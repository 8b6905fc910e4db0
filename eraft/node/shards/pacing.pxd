cimport cython
from libc.stdint cimport int64_t

from eraft._core.client.write_batch cimport WriteBatch
cimport eraft._core.constants as limits
from eraft.node.disk.journal cimport Journal
from eraft.node.turn cimport Turn


cdef double _HEADROOM


@cython.final
cdef class Pacing:
    cdef public double share
    cdef object _replica
    cdef Turn _turn
    cdef Journal _journal
    cdef double _proposed_s, _until_s
    cdef int64_t _appends

    @cython.locals(waiters=Py_ssize_t)
    cpdef bint lingers(self, WriteBatch batch, bint in_flight) except -1

    @cython.locals(period_s=double, seen=double)
    cpdef on_entry(self, WriteBatch batch, double commit_s)

    @cython.locals(count=Py_ssize_t, arrival_s=double)
    cdef double _measure(self, list waiters, double commit_s, double period_s) except -1
