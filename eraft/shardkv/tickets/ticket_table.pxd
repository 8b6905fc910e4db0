cimport cython
from libc.stdint cimport int64_t

from eraft.shardkv.tickets.lines cimport Lines
from eraft.shardkv.tickets.records cimport Records, Ticket
from eraft.storage.overlay cimport Overlay


@cython.final
cdef class _Bucket:
    cdef readonly dict tickets
    cdef list free_slots

    cdef next_place(self)
    cdef take_slot(self)


cdef class TicketTable:
    cdef readonly Records records
    cdef readonly Lines lines
    cdef readonly dict of_fronts
    cdef public list filled
    cdef public int64_t returned
    cdef Overlay _rows
    cdef readonly object _data
    cdef object _ownership, _execute, _entry_index
    cdef dict _buckets
    cdef bytes _loaded
    cdef int64_t _entry_bytes, _stop_bytes

    @cython.locals(bucket=_Bucket)
    cpdef bint holds(self, Ticket ticket) except -1

    @cython.locals(bucket=_Bucket)
    cdef Ticket _add(self, number, node, serial, call)

    cdef bytes _resolve_ids(self, call)

    @cython.locals(rows=Overlay)
    cdef bint _has_to_wait(self, call) except -1

    cdef _expiry_of_first(self, tuple row_keys)

    @cython.locals(bucket=_Bucket)
    cdef _settle(self, Ticket ticket, state, bytes reply)

    cdef _delete(self, Ticket ticket)

    @cython.locals(bucket=_Bucket, tickets=dict)
    cdef _forget(self, Ticket ticket)

    cdef _begin_work(self)
    cdef bint _is_turn_over(self, int64_t keys=*) except -1
