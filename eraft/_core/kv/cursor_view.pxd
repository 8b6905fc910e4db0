"""The handler that runs declared functions."""

from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk


cdef object run_declared(Key key, const Bulk *args, int count)
