cimport cython


cdef tuple _OUTCOMES
cdef object _pack_outcome, _unpack_outcome
cdef Py_ssize_t _OUTCOME_BYTES


cpdef bytes encode_outcome(serial, outcome, bytes data)


@cython.locals(start=Py_ssize_t, end=Py_ssize_t, size=Py_ssize_t, outcome=Py_ssize_t)
cpdef list decode_outcomes(bytes data)
