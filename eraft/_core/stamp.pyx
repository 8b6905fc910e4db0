"""The build stamp: the digest of the sources that were compiled, and how they were compiled.

`eraft._impl` compares the digest with the present sources, and refuses to run a stale build.
"""

cdef extern from *:
    unsigned long ERAFT_SOURCES  # setup.py defines both
    bint ERAFT_TRACED

SOURCES = ERAFT_SOURCES
TRACED = ERAFT_TRACED
