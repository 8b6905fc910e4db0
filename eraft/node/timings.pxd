cimport cython


cdef double[15] _bounds_s
cdef int _last


@cython.final
cdef class Histogram:
    cdef readonly long long[16] counts
    cdef readonly double sum_s

    @cython.locals(bucket=int)
    cpdef add(self, double duration_s, long long count=*)


@cython.final
cdef class Timings:
    cdef readonly Histogram writes, reads, front_writes, front_reads, commits, applies, log_syncs
    cdef readonly object slow
