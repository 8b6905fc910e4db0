cimport cython
from eraft._core.log.commit cimport MatchTable


@cython.final
cdef class ReadRounds:
    cdef readonly object context
    cdef public list confirmed
    cdef public set quorum
    cdef object _members
    cdef MatchTable _answered
    cdef list _rounds, _collecting
    cdef bint _at_once

    cpdef add(self, read_id)
    cpdef bint is_due(self) except -1
    cpdef bint begin(self, replica_id, commit) except -1
    cpdef on_reply(self, replica_id, context)
    cpdef confirm_all(self, commit)
    cdef _confirm(self, Py_ssize_t context)
