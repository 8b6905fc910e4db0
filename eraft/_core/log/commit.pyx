"""The commit index: the last entry that a majority of the voters has.

A leader in `eraft.raft` calls `MatchTable.record` for each acknowledgement. The same count confirms
its reads and leases. A group has few voters, so they lie in a C array that is searched and sorted
in the simplest way.

The twin `eraft._pure.log.commit` documents the interface.
"""

from cpython.long cimport PyLong_AsLongLongAndOverflow
from libc.stdint cimport INT64_MAX, int64_t, uint64_t
from libc.stdlib cimport calloc, free, malloc

cdef enum:
    # Groups have 3 to 7 voters; a larger sequence takes its memory from the heap.
    _FEW = 16

INDEX_MAX = INT64_MAX


cdef int64_t _majority(int64_t *indexes, Py_ssize_t count) noexcept nogil:
    """Sort `indexes` in place, and return the largest one that a majority has reached."""
    cdef Py_ssize_t i
    cdef Py_ssize_t pos
    cdef int64_t index
    for i in range(1, count):
        index = indexes[i]
        pos = i
        while pos > 0 and indexes[pos - 1] > index:
            indexes[pos] = indexes[pos - 1]
            pos -= 1
        indexes[pos] = index
    return indexes[(count - 1) // 2]


def quorum_index(indexes):
    # A tuple: nothing can change it while it is read.
    cdef tuple numbers = tuple(indexes)
    cdef Py_ssize_t count = len(numbers)
    cdef int64_t[_FEW] few
    cdef int64_t *sorted_indexes = few
    cdef int overflow = 0
    cdef Py_ssize_t i
    if count == 0:
        return INT64_MAX
    if count > _FEW:
        sorted_indexes = <int64_t *>malloc(count * sizeof(int64_t))
        if sorted_indexes == NULL:
            raise MemoryError
    try:
        for i in range(count):
            sorted_indexes[i] = PyLong_AsLongLongAndOverflow(numbers[i], &overflow)
            if overflow:
                return sorted(numbers)[(count - 1) // 2]
        return _majority(sorted_indexes, count)
    finally:
        if count > _FEW:
            free(sorted_indexes)


cdef class MatchTable:
    def __cinit__(self, voters, outgoing=()):
        cdef Voter *voter
        for half in (voters, outgoing):
            if len(set(half)) != len(half) or not all([0 <= r < 1 << 64 for r in half]):
                raise ValueError(f"no half of a configuration can be {list(half)}")
        cdef Py_ssize_t max_count = len(voters) + len(outgoing)
        self._voters = <Voter *>calloc(max_count + 1, sizeof(Voter))
        self._sorted = <int64_t *>calloc(max_count + 1, sizeof(int64_t))
        if self._voters == NULL or self._sorted == NULL:
            raise MemoryError
        for replica_id in voters:
            voter = self._voters + self._count
            voter.replica_id = replica_id
            voter.incoming = True
            self._count += 1
        for replica_id in outgoing:
            voter = self.find(replica_id)
            if voter == NULL:
                voter = self._voters + self._count
                voter.replica_id = replica_id
                self._count += 1
            voter.outgoing = True
            self._joint = True
        self._update()

    def __dealloc__(self):
        free(self._voters)
        free(self._sorted)

    cdef Voter *find(self, uint64_t replica_id) noexcept:
        cdef Py_ssize_t i
        for i in range(self._count):
            if self._voters[i].replica_id == replica_id:
                return self._voters + i
        return NULL

    cdef Voter *_voter(self, object replica_id) except? NULL:
        try:
            return self.find(replica_id)
        except OverflowError:
            return NULL

    cdef void _update(self) noexcept:
        """Compute the commit index. A joint configuration needs a majority of each half."""
        cdef Py_ssize_t count = 0
        cdef Py_ssize_t i
        self._committed = INT64_MAX
        for i in range(self._count):
            if self._voters[i].incoming:
                self._sorted[count] = self._voters[i].match
                count += 1
        if count:
            self._committed = _majority(self._sorted, count)
        if self._joint:
            count = 0
            for i in range(self._count):
                if self._voters[i].outgoing:
                    self._sorted[count] = self._voters[i].match
                    count += 1
            self._committed = min(self._committed, _majority(self._sorted, count))

    cpdef int64_t record(self, replica_id, index) except -1:
        cdef int overflow = 0
        cdef int64_t old, new
        cdef Voter *voter = self._voter(replica_id)
        if voter == NULL:
            return self._committed
        old = voter.match
        new = PyLong_AsLongLongAndOverflow(index, &overflow)
        if overflow > 0:
            raise ValueError(f"replica {replica_id}: index {index} is out of range")
        if new > old:
            voter.match = new
            # Only a replica that passes the commit index can move it.
            if old <= self._committed < new:
                self._update()
        return self._committed

    def match(self, replica_id):
        cdef Voter *voter = self._voter(replica_id)
        return voter.match if voter != NULL else 0

    def committed(self):
        return self._committed

    def reset(self):
        cdef Py_ssize_t i
        for i in range(self._count):
            self._voters[i].match = 0
        self._update()
