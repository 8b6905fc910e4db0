cimport cython

from eraft.node.histogram cimport Histogram


@cython.final
cdef class Timings:
    cdef readonly Histogram writes, reads, front_writes, front_reads, commits, applies, log_syncs
    cdef readonly object slow
