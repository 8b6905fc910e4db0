cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
cimport eraft._core.wire.reply as resp
cimport eraft._core.wire.reply_codec as reply_codec
from eraft._shared.base_classes cimport Budget
from eraft.node.execution.write_sets cimport WriteSetRequest
cimport eraft.node.relay.relay_frames as relay_frames
from eraft.node.relay_leader.logged_batch cimport LoggedBatch
from eraft.node.shards.script_calls cimport ScriptCalls
from eraft.node.shards.script_queue cimport Outcome, QueuedRequest
from eraft.node.turn cimport Turn
cimport eraft.storage.overlay as overlay
from eraft.storage.overlay cimport Overlay


cdef bytes _AS, _EXEC, _TAKE
cdef Py_ssize_t _SERIAL_AT, KEYS_AT
cdef dict SCRIPTS


cdef class WriteSetBatch(QueuedRequest):
    cdef LoggedBatch _batch
    cdef list _commands
    cdef set _named
    cdef object _caller, _scripts
    cdef bytes _user
    cdef dict _texts, _cache

    cdef list _uncached(self, bytes sha1s)
    cpdef Outcome execute(self, ScriptCalls calls, data)

    @cython.locals(
        replies=list, writes=list, turn=Turn, budget=Budget, rows=Overlay, args=list,
        request=WriteSetRequest, reply=bytes, is_dropped=bint, is_enough=bint, stop_bytes=int64_t,
        outcome=Outcome, is_large=bint,
    )
    cdef tuple _execute_all(self, ScriptCalls calls, data)

    cdef _prepare(self, WriteSetRequest request, list args, ScriptCalls calls, data)

    @cython.locals(encoded=bytes, command_bytes=Py_ssize_t)
    cpdef bytes encode(self, reply, list command)

    cdef bint _is_only_forgotten(self, watched, ScriptCalls calls, data) except -1
    cdef list _unwrap(self, list args, data)
    cpdef logged(self, bytes reply)
    cpdef settled(self, bytes reply)


cdef bytes _in_batch(list command, tag, bint wakes_ticket)
