from eraft.node.turn cimport Turn


cdef class Request:
    cdef readonly object context, shard, front, bucket
    cdef readonly object kind, database, start, batch_number, attempt_number
    cdef readonly Turn turn
    cdef public tuple attempt, newest
    cdef readonly bytes commands, tag
    cdef public bint closed
    cdef public double deadline_s
    cdef object _term
    cdef double _told_s

    cpdef answer(self, answer, data=*)
    cpdef _send(self, answer, data)
