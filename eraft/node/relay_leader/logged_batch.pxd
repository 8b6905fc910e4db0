cimport cython

from eraft.node.relay_leader.request cimport Request


cdef object _BATCH, _DONE, _pack_id


@cython.final
cdef class LoggedBatch(Request):
    cdef object _admit

    cpdef list command(self, bytes commands, bytes replies=*)
    cpdef resolve(self, list replies, Py_ssize_t start)
