cimport cython
from libc.stdint cimport int64_t

from eraft.node.timings cimport Histogram
from eraft.node.peers.outbox cimport Outbox
from eraft.node.turn cimport Turn
from eraft.storage.write_ahead_log cimport WriteAheadLog as CWriteAheadLog


@cython.final
cdef class Batch:
    cdef public list items, tokens, after, calls, promises
    cdef public dict answers

    cpdef bint only_acknowledges(self) except -1
    cpdef seal(self)


@cython.final
cdef class Journal:
    cdef public Batch next, flight
    cdef public object quarantined
    cdef public double since_s
    cdef public dict want_idle, want_record
    cdef public int64_t appends
    cdef Turn _turn
    cdef CWriteAheadLog _log
    cdef Outbox _outbox
    cdef Histogram _syncs

    cdef CWriteAheadLog _usable_log(self)
    cpdef touch_idle(self, replica)
    cpdef on_appended(self)
    cpdef next_record(self)

    @cython.locals(log=CWriteAheadLog)
    cpdef bint on_durable(self, position, double late_s=*) except -1
