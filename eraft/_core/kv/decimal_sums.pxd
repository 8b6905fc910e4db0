"""The sum of two short decimal numbers; see decimal_sums.pyx."""

from eraft._core.kv.row_codec cimport Bulk


cdef bytes add(const Bulk *first, const Bulk *second)
