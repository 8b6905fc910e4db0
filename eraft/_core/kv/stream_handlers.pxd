"""The check by which `ticket_handlers` knows that a blocked XREADGROUP can be served."""

from eraft._core.kv.key_cursor cimport Key


cdef bint has_new_entry(Key key, bytes group) except -1
