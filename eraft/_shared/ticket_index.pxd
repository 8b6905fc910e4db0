cimport cython
from libc.stdint cimport int64_t, uint64_t


cdef object _WAITING, _UNNOTED
cdef Py_ssize_t _HEAD_BYTES

cdef class _Bucket


@cython.final
cdef class Call:
    cdef readonly bytes encoded, tag, command, counts_key, marks_key
    cdef readonly object args, request
    cdef readonly tuple conditions, sources
    cdef readonly int64_t keys
    cdef readonly bint is_move


@cython.final
cdef class Ticket:
    cdef readonly object bucket, slot, node, serial
    cdef readonly Call call
    cdef public uint64_t place, expiry_ms
    cdef public int64_t reply_bytes
    cdef public object state
    cdef public bytes delivery_tag, queue
    cdef readonly bytes key
    cdef dict _of_front
    cdef Ticket _earlier, _later
    cdef _Bucket _home


@cython.final
cdef class _Bucket:
    cdef readonly Ticket last
    cdef Py_ssize_t count
    cdef list free_slots
    cdef dict row_keys

    cdef uint64_t next_place(self) except? 0
    cdef append(self, Ticket ticket)
    cdef unlink(self, Ticket ticket)


@cython.final
cdef class TicketIndex:
    cdef readonly object ending
    cdef readonly list filled
    cdef public uint64_t entry_index
    cdef public int64_t entry_bytes
    cdef readonly dict of_fronts
    cdef readonly int64_t waiting, keys
    cdef object _rows, _read_call, _put_row
    cdef Call _last_call
    cdef bytes _prefix
    cdef dict _buckets, _awaited, _unnoted

    cpdef Call read(self, bytes encoded)

    @cython.locals(ticket=Ticket)
    cpdef list of_bucket(self, number)

    cpdef bint holds(self, Ticket ticket) except -1

    @cython.locals(bucket=_Bucket, ticket=Ticket)
    cpdef restore(self, number, list tickets)

    @cython.locals(tickets=dict, bucket=_Bucket)
    cpdef Ticket issue(self, number, node, serial, call)

    cdef _add(self, _Bucket bucket, dict of_front, Ticket ticket)

    @cython.locals(awaited=dict, lines=dict)
    cdef enter_lines(self, Ticket ticket)

    @cython.locals(awaited=dict, lines=dict)
    cpdef leave_lines(self, Ticket ticket)

    cdef mark_settled(self, Ticket ticket, state)

    @cython.locals(tickets=list)
    cdef _await_note(self, Ticket ticket)

    @cython.locals(tickets=list)
    cdef _end_wait_for_note(self, Ticket ticket)

    cdef mark_restated(self, Ticket ticket, state)

    @cython.locals(row=bytes)
    cpdef bytes reply(self, Ticket ticket)

    @cython.locals(tickets=dict)
    cpdef forget(self, Ticket ticket)

    cdef _put(self, Ticket ticket, bytes reply)
