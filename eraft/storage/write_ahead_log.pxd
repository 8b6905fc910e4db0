cimport cython
from libc.stdint cimport uint64_t

cimport eraft._core.log.wal as codec
cimport eraft.storage.wal_tail as wal_tail


@cython.final
cdef class WriteRequest:
    cdef readonly object file, offset, data, position


cdef class WriteAheadLog:
    cdef dict __dict__  # for the attributes that not every record needs
    cdef public object position, durable_position, _index, _current
    cdef public uint64_t appended_bytes
    cdef public bint _upkeep_due, _retires

    cpdef WriteRequest append(self, items)
    cpdef on_durable(self, position)
    cdef WriteRequest _make_record(self, items)
