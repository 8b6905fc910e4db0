"""The record layer of a TLS connection, for compiled callers; see tls_records.pyx."""

cdef class RecordLayer:
    cdef readonly object incoming, outgoing, tls
    cdef readonly bint ended
    cdef object _feed, _read, _write, _take

    cpdef bytes encrypt(self, data)
    cdef Py_ssize_t decrypt_from(self, const char *data, Py_ssize_t size, buffer) except -1
    cdef Py_ssize_t _read_all(self, buffer, Py_ssize_t filled) except -1
