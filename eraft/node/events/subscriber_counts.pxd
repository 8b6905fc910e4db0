cimport cython


cdef object _CHANNEL, _PATTERN
cdef Py_ssize_t _NAME_BYTES


cpdef Py_ssize_t name_bytes(scope, bytes name) except -1


@cython.final
cdef class NodeCounts:
    cdef readonly tuple tables
    cdef readonly object patterns
    cdef readonly Py_ssize_t size_bytes

    @cython.locals(table=dict)
    cpdef set(self, scope, bytes name, Py_ssize_t count)


@cython.final
cdef class SubscriberCounts:
    cdef object _budget
    cdef readonly NodeCounts own
    cdef readonly dict nodes

    @cython.locals(counts=NodeCounts)
    cpdef receivers(self, scope, bytes channel)
