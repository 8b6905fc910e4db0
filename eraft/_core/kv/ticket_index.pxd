"""The tickets of a group, for their compiled handlers; see ticket_index.pyx."""

cimport cython
from libc.stdint cimport int64_t, uint64_t


cdef class _Bucket


@cython.final
cdef class Ticket:
    cdef readonly object bucket, slot, node, serial, call
    cdef public uint64_t place, expiry_ms
    cdef public object state
    cdef bytes _encoded, _key
    cdef tuple _conditions
    cdef int64_t _keys
    # Its neighbours among the tickets of its bucket, which are in the order of their places.
    cdef Ticket _earlier, _later
    cdef _Bucket _home

    cdef bytes covered(self)


@cython.final
cdef class _Bucket:
    cdef Ticket last
    cdef Py_ssize_t count
    cdef list free_slots

    cdef uint64_t next_place(self) noexcept
    cdef void append(self, Ticket ticket) noexcept
    cdef void unlink(self, Ticket ticket) noexcept


@cython.final
cdef class TicketIndex:
    cdef readonly object read_call
    cdef readonly list filled
    cdef public uint64_t entry_index
    cdef public int64_t entry_bytes
    cdef readonly dict of_fronts
    cdef readonly int64_t waiting, keys
    cdef readonly object ending
    cdef object _rows
    cdef bytes _prefix
    cdef dict _buckets

    # These change no row.
    cpdef Ticket issue(self, number, node, serial, call)
    cdef int enter_lines(self, Ticket ticket) except -1
    cpdef leave_lines(self, Ticket ticket)
    cdef int mark_settled(self, Ticket ticket, state) except -1
    cpdef forget(self, Ticket ticket)
    cdef bytes row_key(self, Ticket ticket)

    cdef _Bucket _bucket_of(self, Ticket ticket)
    cdef int _put(self, Ticket ticket, bytes reply) except -1
