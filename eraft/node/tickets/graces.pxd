cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
cimport eraft._core.kv.celery_messages as celery_messages
from eraft._shared.base_classes cimport SessionBase
from eraft.node.turn cimport Turn


cdef object _DONE

cdef class Graces


@cython.final
cdef class Grace:
    cdef readonly object session, serial, database, legacy_note
    cdef readonly SessionBase client
    cdef readonly bint has_elements, is_dropped
    cdef public bint is_held
    cdef readonly double hung_up_s, followed_s
    cdef readonly int64_t start_bytes, end_bytes
    cdef public double began_s, due_s
    cdef public object evidence
    cdef Graces _graces
    cdef object _client_id
    cdef bint _is_closed

    cpdef bint has_arrived(self) except -1
    cpdef bint ends_within(self, int64_t acknowledged_bytes) except -1
    cpdef close(self, verdict)


@cython.final
cdef class Graces:
    cdef readonly Turn turn
    cdef readonly dict clients
    cdef readonly double refused_s
    cdef bint _is_review_due
    cdef object _judge, _expect_note
    cdef dict _open, _followed

    @cython.locals(grace=Grace)
    cpdef Grace begin(self, session, serial, claimant, reply, int64_t reply_bytes)

    @cython.locals(tag=bytes)
    cpdef expect_legacy_note(self, Grace grace, claimant, reply)

    cpdef forget(self, Grace grace)

    @cython.locals(grace=Grace)
    cpdef end(self, client_id)

    cdef _confirm_arrived(self, client_id)

    @cython.locals(grace=Grace)
    cpdef on_hang_up(self, client_id)

    @cython.locals(grace=Grace, due=list)
    cpdef tick(self)

    cpdef decide(self, Grace grace)


cdef bint _has_elements(reply) except -1
