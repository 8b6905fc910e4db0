"""The rows of fast-path reads."""

cdef class RowFinder:
    cdef object rows
    cdef dict unwritten
    cdef object cached
    cdef Py_ssize_t large_bytes
    cdef Py_ssize_t command_bytes
    # The work of the last successful `find`, for the turn's budget.
    cdef Py_ssize_t work_bytes

    cdef int open(self, rows) except -1
    cdef list find(self, list keys)
    cdef object fetch(self, bytes key)
