cimport cython
from libc.stdint cimport int64_t

from eraft._core.client.write_batch cimport WriteBatch
cimport eraft._core.constants as limits
cimport eraft._core.wire.reply_codec as reply_codec
cimport eraft._shared.pending_replies as pending_replies
from eraft.node.relay.leader_route cimport LeaderRoute
from eraft.node.relay.linger cimport Linger, Lingering
from eraft.node.turn cimport Turn


@cython.final
cdef class _Flight:
    cdef public list waiters, runs, scripts
    cdef readonly bytes commands
    cdef readonly Py_ssize_t count
    cdef public double began_s, alive_s, resend_s
    cdef public int64_t attempts, leader
    cdef public bint is_emptied, wants_piece
    cdef public object pieces

    cdef drop_pieces(self)
    cdef list decode(self, bytes data)


cdef class RelayQueue(Lingering):
    cdef readonly object mark
    cdef readonly WriteBatch batch
    cdef object _front, _database, _start, _number, _overtaking
    cdef readonly set _served, _overtakers
    cdef LeaderRoute _route
    cdef int _kind
    cdef double _delay_s
    cdef Linger _linger
    cdef Turn _turn
    cdef _Flight _flight
    cdef list _carryover
    cdef set _dropped

    cpdef add(self, list args, waiter)
    cpdef wake(self)
    cpdef double count_waiting(self) except -1

    @cython.locals(flight=_Flight)
    cdef _Flight _take(self)

    @cython.locals(flight=_Flight)
    cpdef send(self, bint may_begin)

    cdef tuple _take_batch(self)
    cdef tuple _attempt(self, _Flight flight)
    cdef _note_slow(self, _Flight flight, Py_ssize_t count)

    @cython.locals(reads=Py_ssize_t)
    cdef _time(self, _Flight flight, Py_ssize_t count, Py_ssize_t ridden)

    cdef _ask_for_piece(self, _Flight flight)
    cdef _on_long(self, _Flight flight)
    cdef _on_piece(self, _Flight flight, bytes data)

    @cython.locals(size_bytes=Py_ssize_t, silent_s=double)
    cdef _send(self, _Flight flight, leader)

    cpdef on_answer(self, start, number, attempt, answer, data)
    cdef _expire(self, _Flight flight, double deadline_s)
    cdef _on_newest(self, _Flight flight, answer, data)

    @cython.locals(ridden=int64_t)
    cpdef _finish(self, _Flight flight, list replies)
