"""The versions of watched keys; see watching.pyx."""

from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk


cdef bytes watch(Key key, const Bulk *names, int count, bytes tag)
cdef bint are_present(const Bulk *watched, bytes tag) except -1
cdef bint are_unchanged(Key key, const Bulk *watched) except -1
