from libc.stdint cimport int64_t


cpdef bytes encode_messages(table_version, messages)
cpdef tuple decode_messages(body)


cdef class FrameReader:
    cdef public int64_t limit_bytes
    cdef object _broken
    # The bytes that have arrived of an incomplete frame.
    cdef unsigned char *_rest
    cdef Py_ssize_t _size
    cdef Py_ssize_t _capacity

    cpdef list feed(self, data)
    cdef list _feed(self, const unsigned char *data, Py_ssize_t size)
    cdef int _append(self, const unsigned char *data, Py_ssize_t size) except -1
    cdef int _keep(self, const unsigned char *data, Py_ssize_t size) except -1
    cdef Py_ssize_t _cut(self, const unsigned char *data, Py_ssize_t total, list frames) except -1
