cimport cython
from libc.stdint cimport int64_t

from eraft._core.client.write_batch cimport WriteBatch
cimport eraft._core.constants as limits
from eraft.node.shards.script_calls cimport ScriptCalls
from eraft.node.shards.shard_base cimport ShardBase


@cython.final
cdef class Outcome:
    cdef readonly bytes reply
    cdef public list command
    cdef readonly bint drops_writes


cdef class QueuedRequest:
    cdef readonly object client, bucket
    cdef readonly double deadline_s
    cdef public object timed
    cdef public int64_t used_bytes, earlier_writes, earlier_work_bytes
    cdef public bint is_long

    cpdef Outcome execute(self, ScriptCalls calls, data)
    cpdef logged(self, bytes reply)
    cpdef settled(self, bytes reply)
    cpdef bytes encode(self, reply, list command)


@cython.final
cdef class ScriptQueue:
    cdef ShardBase _shard
    cdef object _expensive, _overtaking
    cdef bint _has_backlog
    cdef readonly object waiting
    cdef dict _parked
    cdef readonly dict timed
    cdef public bint running
    cdef readonly long runs
    cdef public QueuedRequest long

    cpdef add(self, QueuedRequest script)
    cpdef on_answered(self)

    @cython.locals(
        script=QueuedRequest, usable=bint, has_room=bint, calls=ScriptCalls, overtaken=list,
        done=Py_ssize_t,
    )
    cpdef take(self, WriteBatch batch, index, clock_ms)

    @cython.locals(outcome=Outcome)
    cdef bint _run(
        self, QueuedRequest script, ScriptCalls calls, data, WriteBatch batch, index
    ) except -1

    @cython.locals(reply=bytes, is_dropped=bint, writes=int64_t, work_bytes=int64_t)
    cpdef bint conclude(
        self, QueuedRequest script, ScriptCalls calls, Outcome outcome, data, WriteBatch batch,
        index,
    ) except -1
