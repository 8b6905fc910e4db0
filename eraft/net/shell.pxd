cimport cpython.time as time
cimport cython

from eraft._core.log.wal_writer cimport LogWriter, Wire
from eraft.net.clock cimport Clock
from eraft.node.disk.journal cimport Batch, Journal
from eraft.node.node cimport Node
from eraft.node.peers.outbox cimport Outbox
from eraft.node.turn cimport Turn
from eraft.storage.write_ahead_log cimport WriteRequest as CWriteRequest


cdef Py_ssize_t _ANSWERS


cdef list _joined(list frames)


cdef class Shell:
    cdef public Node node
    cdef public object traffic, links, disk_work, ended, stop, on_thaw
    cdef public LogWriter log_writer
    cdef readonly dict wires
    cdef public bint _scheduled
    cdef Clock _clock
    cdef dict _unflushed
    cdef object _waiting_to_read
    cdef Turn _node_turn
    cdef Journal _journal
    cdef Outbox _outbox
    cdef object _loop, _context, _clients, _written, _descriptor, _linger_timer
    cdef double _linger_until_s, _freeze_s

    @cython.locals(last_ms=cython.longlong, last_s=double, passed_s=double)
    cpdef set_time(self)

    cpdef on_requests(self)

    @cython.locals(drains=bint)
    cpdef flush(self)

    cpdef answer_next(self)
    cdef _send_frames(self)

    @cython.locals(wire=Wire)
    cpdef send(self, dict frames_by_node)

    @cython.locals(wire=Wire, flight=Batch)
    cpdef write(self, CWriteRequest record, bint is_idle)

    cdef bint _hear(self) except -1
    cpdef schedule(self)
    cpdef schedule_if_needed(self)
    cpdef answer(self)
    cpdef _set_linger_timer(self)

    @cython.locals(started_s=double)
    cdef _apply(self)
    cdef _carry_out(self, outputs)
