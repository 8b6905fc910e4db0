# cython: nonecheck=True
"""Compiled twin of `eraft._pure.kv.ticket_index`, which has the documentation."""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcpy

from eraft._core.kv.row_codec cimport digest_row, write_big_endian
from eraft._core.wire.checksum_h cimport eraft_checksum_init

from collections import OrderedDict
from heapq import heappop, heappush
from operator import attrgetter

from eraft._pure.kv.ticket_index import HEAD, KEY, Answer, State

__all__ = ["HEAD", "KEY", "Answer", "State"]
"""Names of the twin that this module offers beside its own."""

cdef enum:
    KEY_BYTES = 6
    HEAD_BYTES = 37

eraft_checksum_init()

cdef object _WAITING = State.WAITING
cdef uint64_t _pushes = 0


@cython.final
cdef class Ticket:
    def __cinit__(self, bucket, slot, node, serial, uint64_t place, call):
        self.bucket, self.slot, self.node, self.serial = bucket, slot, node, serial
        self.place, self.call, self.state = place, call, _WAITING
        self._encoded, self._conditions, self._keys = call.encoded, call.conditions, call.keys

    cdef bytes covered(self):
        """Return its row without the reply."""
        cdef Py_ssize_t size = len(self._encoded)
        cdef bytes covered = PyBytes_FromStringAndSize(NULL, HEAD_BYTES + size)
        cdef unsigned char *pos = <unsigned char *>PyBytes_AS_STRING(covered)
        pos[0] = self.state
        write_big_endian(pos + 1, self.node, 8)
        write_big_endian(pos + 9, self.serial, 8)
        write_big_endian(pos + 17, self.place, 8)
        write_big_endian(pos + 25, self.expiry_ms, 8)
        write_big_endian(pos + 33, <uint64_t>size, 4)
        memcpy(pos + HEAD_BYTES, PyBytes_AS_STRING(self._encoded), <size_t>size)
        return covered


@cython.final
cdef class _Bucket:
    def __cinit__(self):
        self.free_slots = []

    cdef uint64_t next_place(self) noexcept:
        return 0 if self.last is None else self.last.place + 1

    cdef void append(self, Ticket ticket) noexcept:
        ticket._home, ticket._earlier = self, self.last
        if self.last is not None:
            self.last._later = ticket
        self.last = ticket
        self.count += 1

    cdef void unlink(self, Ticket ticket) noexcept:
        if ticket._earlier is not None:
            ticket._earlier._later = ticket._later
        if ticket._later is None:
            self.last = ticket._earlier
        else:
            ticket._later._earlier = ticket._earlier
        ticket._home = ticket._earlier = ticket._later = None
        self.count -= 1


@cython.final
cdef class TicketIndex:
    def __cinit__(self, rows, bytes prefix not None, read_call):
        self.read_call, self.filled = read_call, []
        self.of_fronts, self.ending, self._buckets = {}, OrderedDict(), {}
        self._rows, self._prefix = rows, prefix
        rows.awaited.clear()

    def buckets(self):
        return sorted(self._buckets)

    def of_bucket(self, number):
        cdef Ticket ticket = (<_Bucket>self._buckets[number]).last
        cdef list found = []
        while ticket is not None:
            found.append(ticket)
            ticket = ticket._earlier
        return found[::-1]

    def holds(self, Ticket ticket not None):
        return ticket._home is not None and ticket._home is self._buckets.get(ticket.bucket)

    def restore(self, number, list tickets not None):
        cdef _Bucket bucket = _Bucket()
        cdef set slots = {it.slot for it in tickets}
        cdef Ticket ticket
        self._buckets[number] = bucket
        bucket.free_slots = [it for it in range(max(slots, default=0)) if it not in slots]
        for ticket in sorted(tickets, key=attrgetter("place")):
            bucket.append(ticket)
            self.of_fronts.setdefault((number, ticket.node), {})[ticket.serial] = ticket
            if ticket.state is _WAITING:
                self.enter_lines(ticket)

    cpdef Ticket issue(self, number, node, serial, call):
        cdef dict tickets = self.of_fronts.setdefault((number, node), {})
        cdef _Bucket bucket = self._buckets.get(number)
        cdef Ticket ticket
        if serial in tickets:
            return None
        if bucket is None:
            bucket = self._buckets[number] = _Bucket()
        slot = heappop(bucket.free_slots) if bucket.free_slots else bucket.count
        ticket = Ticket.__new__(Ticket, number, slot, node, serial, bucket.next_place(), call)
        bucket.append(ticket)
        tickets[serial] = ticket
        return ticket

    def wait(self, Ticket ticket not None):
        self.enter_lines(ticket)
        self._put(ticket, b"")

    cdef int enter_lines(self, Ticket ticket) except -1:
        cdef dict awaited = self._rows.awaited, lines
        self.waiting += 1
        self.keys += ticket._keys
        for row_key, condition in ticket._conditions:
            lines = awaited.get(row_key) or awaited.setdefault(row_key, {})
            line = lines.get(condition)
            if line is None:
                line = lines[condition] = OrderedDict()
                if condition.can_end:
                    self.ending[row_key, condition] = line
            line[ticket] = None
        return 0

    cpdef leave_lines(self, Ticket ticket):
        cdef dict awaited = self._rows.awaited, lines
        self.waiting -= 1
        self.keys -= ticket._keys
        for row_key, condition in ticket._conditions:
            lines = awaited[row_key]
            line = lines[condition]
            del line[ticket]
            if not line:
                del lines[condition]
                if self.ending:
                    self.ending.pop((row_key, condition), None)
                if not lines:
                    del awaited[row_key]

    cdef _Bucket _bucket_of(self, Ticket ticket):
        if ticket._home is None:
            raise KeyError(f"ticket {ticket.serial} of node {ticket.node} is gone")
        return ticket._home

    def settle(self, Ticket ticket not None, state, bytes reply not None):
        self.mark_settled(ticket, state)
        self._put(ticket, reply)

    cdef int mark_settled(self, Ticket ticket, state) except -1:
        cdef _Bucket bucket = self._bucket_of(ticket)
        ticket.state, ticket.place = state, bucket.next_place()
        bucket.unlink(ticket)
        bucket.append(ticket)
        self.filled.append(ticket)
        return 0

    def restate(self, Ticket ticket not None, state):
        reply, ticket.state = self.reply(ticket), state
        self._put(ticket, reply)

    def reply(self, Ticket ticket not None):
        cdef bytes row = self._rows.get(self.row_key(ticket))
        assert row is not None, "each ticket has a row"
        return row[HEAD_BYTES + len(ticket._encoded):]

    def delete(self, Ticket ticket not None):
        self._rows.delete(self.row_key(ticket))
        self.forget(ticket)

    cpdef forget(self, Ticket ticket):
        cdef _Bucket bucket = self._bucket_of(ticket)
        cdef tuple front = (ticket.bucket, ticket.node)
        cdef dict tickets = self.of_fronts[front]
        if ticket.state is _WAITING:
            self.leave_lines(ticket)
        bucket.unlink(ticket)
        del tickets[ticket.serial]
        heappush(bucket.free_slots, ticket.slot)
        if not bucket.count:
            del self._buckets[ticket.bucket]
        if not tickets:
            del self.of_fronts[front]

    cdef bytes row_key(self, Ticket ticket):
        cdef unsigned char[KEY_BYTES] name
        if ticket._key is None:
            write_big_endian(name, ticket.bucket, 2)
            write_big_endian(name + 2, ticket.slot, 4)
            ticket._key = self._prefix + (<const char *>name)[:KEY_BYTES]
        return ticket._key

    cdef int _put(self, Ticket ticket, bytes reply) except -1:
        return _put_row(self._rows, self.row_key(ticket), ticket.covered(), reply)


cdef int _put_row(rows, bytes key, bytes covered, bytes reply) except -1:
    cdef uint32_t digest = digest_row(rows.digest, key, covered)
    rows.put(key, covered + reply if PyBytes_GET_SIZE(reply) else covered)
    rows.digest = digest
    return 0


def put_row(rows, bytes key not None, bytes covered not None, bytes reply not None):
    _put_row(rows, key, covered, reply)


cdef Ticket _first(line, served):
    for ticket in line:
        if ticket not in served:
            return ticket
    return None


cdef int _push(list heap, row_key, condition, line, served) except -1:
    global _pushes
    cdef Ticket first = _first(line, served)
    if first is not None:
        _pushes += 1
        heappush(heap, (first.place, _pushes, row_key, condition, line))
    return 0


cdef int _push_signalled(list heap, dict signalled, dict awaited, served) except -1:
    cdef dict lines
    for row_key in signalled:
        lines = awaited.get(row_key)
        if lines is not None:
            for condition, line in lines.items():
                _push(heap, row_key, condition, line, served)
    return 0


def ready(rows, holds, served):
    cdef dict signalled = rows.signalled, awaited = rows.awaited
    cdef list heap = []
    cdef Ticket ticket
    index = rows.key_index
    _push_signalled(heap, signalled, awaited, served)
    signalled.clear()
    while heap:
        place, _, row_key, condition, line = heappop(heap)
        ticket = _first(line, served)
        if ticket is not None and ticket.place == <uint64_t>place:
            if index.lacks(row_key) or not holds(row_key, condition):
                continue
            yield ticket
            if ticket.call.is_move:
                _push_signalled(heap, signalled, awaited, served)
            signalled.clear()
        _push(heap, row_key, condition, line, served)
