"""The serving of tickets, for the loops over commands."""

from eraft._core.kv.key_cursor cimport Key


cdef bint serve(Key key) except -1
