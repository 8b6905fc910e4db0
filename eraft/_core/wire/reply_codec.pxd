"""Replies as rows keep them."""

cpdef bytes encode(reply)
cpdef Py_ssize_t weight(reply) except -1
cpdef decode(bytes kept)
