cimport cython

from eraft.node.turn cimport Turn


cdef class Lingering:
    cpdef double count_waiting(self) except -1
    cpdef send(self, bint may_begin)


@cython.final
cdef class Linger:
    cdef readonly object gid
    cdef readonly list senders
    cdef Turn _turn
    cdef double _clients, _answered_s, _began_s, _waiting, _heard_s

    @cython.locals(now_s=double)
    cpdef on_answered(self, Py_ssize_t clients)

    cdef touch(self)

    @cython.locals(until_s=double, lingers=bint, sender=Lingering)
    cpdef drain(self)

    @cython.locals(now_s=double, waiting=double, expected_s=double, is_over=bint)
    cdef double _find_end_s(self) except? -1

    @cython.locals(waiting=double, sender=Lingering)
    cdef double _count_waiting(self) except -1
