cimport cython
from libc.stdint cimport int64_t

from eraft.node.turn cimport Turn


cdef class Graces


@cython.final
cdef class Grace:
    cdef readonly object session, serial, client, database
    cdef readonly bint has_elements, is_followed
    cdef readonly double due_s, hung_up_s
    cdef readonly int64_t end_bytes
    cdef public double began_s
    cdef public object evidence
    cdef Graces _graces
    cdef object _holder, _client_id

    cpdef close(self, bint is_done)


@cython.final
cdef class Graces:
    cdef readonly Turn turn
    cdef readonly object clients
    cdef public double refused_s
    cdef object _judge, _open

    @cython.locals(grace=Grace)
    cpdef Grace begin(self, session, serial, holder, reply)
    cpdef bint holds(self, Grace grace) except -1
    cpdef forget(self, Grace grace)

    @cython.locals(grace=Grace)
    cpdef end(self, client_id)

    @cython.locals(grace=Grace)
    cpdef on_hang_up(self, client_id)

    @cython.locals(grace=Grace, due=list)
    cpdef tick(self)

    cdef _decide(self, Grace grace)


cdef bint _has_elements(reply) except -1
