cimport cython

from eraft.node.relay_leader.batch_admission cimport Admission
from eraft.node.relay_leader.request cimport Request


@cython.final
cdef class BatchServer:
    cdef object _context, _router
    cdef readonly dict _newest, _requests

    @cython.locals(before=Request, newest=tuple)
    cdef bint _is_new(self, tuple key, tuple attempt, bytes commands) except -1

    @cython.locals(admission=Admission)
    cpdef _write(self, Request batch, users, list texts)
