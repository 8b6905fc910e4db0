"""The encoding of cached replies, for compiled callers; see reply_codec.pyx."""

cpdef bytes encode(reply)
cpdef Py_ssize_t weight(reply) except -1
cpdef decode(bytes kept)
