"""What tickets need to know of streams."""

from eraft._core.kv.key_cursor cimport Key


cdef bint has_new_entry(Key key, bytes group) except -1
