cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
from eraft._shared.base_classes cimport SessionBase
from eraft.node.tickets.notes cimport Notes
from eraft.node.turn cimport Turn


cdef Py_ssize_t _KEY_AND_ELEMENT

cdef class Graces


@cython.final
cdef class Grace:
    cdef readonly object session, serial, database, note
    cdef readonly SessionBase client
    cdef readonly bint has_elements
    cdef readonly double due_s, hung_up_s, followed_s
    cdef readonly int64_t end_bytes
    cdef public double began_s
    cdef public object evidence
    cdef Graces _graces
    cdef object _client_id
    cdef bint _is_closed

    cpdef bint has_arrived(self) except -1
    cpdef bint ends_within(self, int64_t acknowledged_bytes) except -1
    cpdef close(self, bint is_done)


@cython.final
cdef class Graces:
    cdef readonly Turn turn
    cdef readonly dict clients
    cdef readonly Notes notes
    cdef public double refused_s
    cdef object _judge
    cdef dict _open, _followed

    @cython.locals(grace=Grace, element=bytes)
    cpdef Grace begin(self, session, serial, claimant, reply)
    cpdef forget(self, Grace grace)

    @cython.locals(grace=Grace)
    cpdef end(self, client_id)

    cdef _confirm_arrived(self, client_id)

    @cython.locals(grace=Grace)
    cpdef on_hang_up(self, client_id)

    @cython.locals(grace=Grace, due=list)
    cpdef tick(self)

    cdef _decide(self, Grace grace)


cdef bint _has_elements(reply) except -1
