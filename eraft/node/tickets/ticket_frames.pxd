cimport cython

cimport eraft._core.wire.reply as resp
from eraft.node.peers.channel cimport Channel
cimport eraft.node.relay.relay_frames as relay_frames


cdef tuple _NOTICES, _OUTCOMES
cdef object _ANSWER, _DELIVERY, _pack_head, _pack_outcome, _unpack_outcome
cdef Py_ssize_t _OUTCOME_BYTES, CALLS_AT, SERIAL_BYTES


@cython.final
cdef class TicketChannel:
    cdef public object on_message, on_notice
    cdef Channel _channel

    cpdef send(self, leader, tuple head, list args)
    cpdef notify(self, notice, tuple head, content)
    cdef _deliver(self, tuple head, list args)


cpdef list command(head, new, done, back, leave)
cdef bytes _encode_serials(serials)
cdef bint _is_message(list args) except -1


@cython.locals(start=Py_ssize_t, end=Py_ssize_t, size=Py_ssize_t, outcome=Py_ssize_t)
cdef list _decode_outcomes(bytes data)
