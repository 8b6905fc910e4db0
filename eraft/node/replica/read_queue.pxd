cimport cython

cimport eraft._core.constants as limits
cimport eraft._shared.base_classes as base_classes
from eraft.node.turn cimport Turn
cimport eraft.raft.fast_path as fast_path
from eraft.raft.rules cimport ReplicaRules


cdef class ReadQueue(base_classes.ReadsBase):
    cdef dict __dict__  # the simulator wraps methods of instances
    cdef public list behind_writes
    cdef readonly object confirmed, deferred
    cdef readonly dict _asked
    cdef dict _small, _large
    cdef object _replica
    cdef Turn _turn
    cdef ReplicaRules _raft
    cdef double _asked_s, _leased_s

    cdef bint _serve_leased(self) except -1
    cpdef ask(self, bint led)
    cdef _ask(self, bint led)

    @cython.locals(reads=list, behind=dict)
    cpdef on_read_index(self, read_id, index)

    @cython.locals(at=Py_ssize_t)
    cpdef confirm(self, index, list reads)

    cdef _ask_next(self)
    cdef bint is_ready(self) except -1

    @cython.locals(reads=list)
    cpdef serve_applied(self, applied)

    cpdef on_proposed(self, index)
