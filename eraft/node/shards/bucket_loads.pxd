cimport cython
from libc.stdint cimport int64_t

cdef int _BUCKET, _RANGE_BUCKETS, _TIMESTAMP_BYTES, _NAME_BYTES


cdef class Loads:
    cdef readonly int64_t total
    cdef readonly double _began_s, _older_s
    cdef readonly list _counts, _older

    @cython.locals(offset=int)
    cpdef on_entry(self, bytes payload, int64_t count, double now_s)

    @cython.locals(row_key=bytes)
    cpdef on_reads(self, list reads, double now_s)

    cpdef add(self, int bucket, int64_t count, double now_s)
