cimport cython

from eraft.node.peers.channel cimport Channel
cimport eraft.node.relay.relay_frames as relay_frames
from eraft.node.relay.relay_queue cimport RelayQueue


@cython.final
cdef class Relays:
    cdef dict __dict__
    cdef readonly Channel channel
    cdef public object is_stalled, on_batch_drained, on_written, serve
    cdef object _authenticator
    cdef list _by_database

    @cython.locals(by_kind=dict)
    cpdef RelayQueue queue(self, database, kind)

    cpdef answer(self, front, tuple attempt, answer, data, gid=*, events_index=*)

    @cython.locals(queue=RelayQueue)
    cdef _on_answer(self, tuple head, answer, data)
