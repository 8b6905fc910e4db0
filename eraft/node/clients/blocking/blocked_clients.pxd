cimport cython
from libc.stdint cimport int64_t


cdef Py_ssize_t _SPARE_TIMEOUTS


@cython.final
cdef class BlockedClients:
    cdef readonly int64_t keys
    cdef readonly dict _commands
    cdef readonly list _timeouts

    cpdef add(self, client_id, command, int64_t keys, double deadline_s)

    @cython.locals(commands=dict)
    cpdef remove(self, client_id, int64_t keys)
