cimport cython

from eraft._core.client.connection_input cimport ConnectionInput
cimport eraft._core.wire.reply as resp
from eraft._shared.pending_replies cimport PendingReply as CPendingReply
from eraft.node.events.subscriber_counts cimport NodeCounts


cdef object _PATTERN, _SHARD
cdef tuple _SUBSCRIBED, _UNSUBSCRIBED
cdef dict _TYPE_BYTES
cdef Py_ssize_t _SUBSCRIPTION_BYTES

cdef class Subscriber


@cython.final
cdef class Barrier:
    cdef readonly Subscriber subscriber
    cdef readonly object number, groups
    cdef readonly CPendingReply pending
    cdef readonly double deadline_s
    cdef readonly list changed
    cdef public bint is_last
    cdef public object counts_version

    cpdef bint is_next(self) except -1

    @cython.locals(client=ConnectionInput)
    cpdef release(self)


@cython.final
cdef class Subscriber:
    cdef readonly ConnectionInput client
    cdef public object account
    cdef readonly object groups
    cdef readonly tuple names
    cdef readonly list barriers, unsent
    cdef readonly dict changes
    cdef Barrier _before

    cpdef add_groups(self, groups)
    cpdef Barrier open_barrier(self, number, groups, double deadline_s)

    @cython.locals(barrier=Barrier)
    cdef remove_barrier(self)

    cdef note_change(self, Barrier barrier, scope, bytes name)
    cdef _collect_before(self, Barrier barrier)

    @cython.locals(channels=dict, patterns=dict, shards=dict)
    cpdef confirm(self, word, scope, name)

    @cython.locals(client=ConnectionInput, unsent=list, data=bytes)
    cpdef Py_ssize_t flush(self) except -1


@cython.final
cdef class Subscriptions:
    cdef readonly tuple tables
    cdef readonly object patterns
    cdef readonly dict subscribers
    cdef readonly Py_ssize_t size_bytes
    cdef object _turn, _on_changed
    cdef NodeCounts _counts

    @cython.locals(subscriber=Subscriber)
    cpdef Subscriber subscriber_of(self, ConnectionInput client)

    @cython.locals(own=dict)
    cpdef subscribe(self, Subscriber subscriber, scope, list names, Barrier barrier)

    cpdef unsubscribe(self, Subscriber subscriber, scope, list names, Barrier barrier)

    @cython.locals(subscriber=Subscriber)
    cpdef on_passed(self, Barrier barrier)

    cdef _remove_unused(self, Subscriber subscriber, scope, bytes name)
    cdef _end_unused(self, Subscriber subscriber)

    @cython.locals(subscriber=Subscriber)
    cpdef end(self, ConnectionInput client)

    cdef _check_room(self, scope, list names)

    @cython.locals(subscribers=dict)
    cdef _add(self, Subscriber subscriber, scope, bytes name)

    @cython.locals(table=dict)
    cdef _remove(self, Subscriber subscriber, scope, bytes name)

    cdef _count(self, scope, bytes name, Py_ssize_t change)


cdef Py_ssize_t _size_bytes(scope, bytes name) except -1
