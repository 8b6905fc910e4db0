"""Frames between nodes, for compiled callers; see frames.pyx."""

from cpython.ref cimport PyObject
from libc.stdint cimport int64_t, uint32_t

cdef enum:
    _HEAD = 9  # length, checksum and kind of a frame


cpdef bytes encode_frame(kind, body)
cpdef bytes encode_messages(table_version, messages)
cpdef tuple decode_messages(body)


cdef class FrameReader:
    cdef public int64_t limit_bytes
    cdef object _broken
    # The frame that is arriving. Its body grows in the object that `feed` returns.
    cdef unsigned char[_HEAD] _head
    cdef Py_ssize_t _head_size
    cdef PyObject *_body
    cdef Py_ssize_t _body_size
    cdef uint32_t _checksum

    cpdef list feed(self, data)
    cdef list _feed(self, const unsigned char *data, Py_ssize_t size)
    cdef int _add_to_body(
        self, const unsigned char *data, Py_ssize_t size, Py_ssize_t full_size
    ) except -1
