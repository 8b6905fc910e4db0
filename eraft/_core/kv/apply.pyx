"""The loop that applies the commands of committed entries, through their compiled handlers.

Every replica executes every write, so this loop reads the arguments in place, and makes no Python
object for them. `eraft.shardkv.entry_executor` calls it. The loop stops when the budget of work or
of replies is spent, after a wait for the disk, or at a command that needs Python. The caller
executes that command, and calls again.

The twin `eraft._pure.kv.apply` documents the interface and the format of payloads.
"""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport int64_t, uint32_t, uint64_t
from libc.string cimport memcmp, memcpy

from eraft._core.wire.resp_h cimport eraft_read_length
from eraft._core.kv.handler_table cimport MAX_ARGS, Command, find_command, read_args
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk
from eraft._core.kv.ticket_handlers cimport serve
from eraft._core.wire.reply_codec cimport weight

from eraft import limits
from eraft._core.kv import collection_handlers  # no-cython-lint: registers them
from eraft._core.kv import request_handlers  # no-cython-lint: registers them
from eraft._core.kv import stream_handlers  # no-cython-lint: registers them
from eraft._core.kv import string_handlers  # no-cython-lint: registers them
from eraft._core.kv.key_cursor import SlowPath
from eraft.errors import InvariantViolation

cdef enum:
    TIMESTAMP_BYTES = 8
    COMMANDS = 0  # `EntryKind.COMMANDS`

cdef packed struct Header:
    # The header of an entry, as `EntryLog.slice` returns it.
    uint32_t size
    unsigned char kind
    uint64_t term

COMMANDS_OFFSET = TIMESTAMP_BYTES
cdef Py_ssize_t _large_bytes = limits.LARGE_REPLY_BYTES


cdef const unsigned char *_apply(
    const unsigned char *pos, const unsigned char *end, Key key, list replies,
    Py_ssize_t work_bytes, bint weighs_all, weighed,
) except NULL:
    """Execute commands from `pos` on; return the start of the first one that is not complete."""
    cdef const unsigned char *next_pos
    cdef const Command *command
    cdef Bulk[MAX_ARGS] args
    cdef int count = 0
    cdef Py_ssize_t size_bytes
    cdef object reply
    try:
        while pos < end and key.work_bytes < work_bytes and key.room_bytes > 0:
            next_pos = read_args(pos, end, args, &count)
            command = find_command(args, count) if next_pos != NULL else NULL
            if command == NULL:
                break
            if command.keyed:
                key.move(&args[1])
                if not key.owned:
                    break
            reply = command.function(key, args, count)
            if replies is not None:
                replies.append(reply)
            size_bytes = weight(reply)
            # The twin's `Entry` explains which replies count against the room of an entry.
            if weighs_all or (
                size_bytes > _large_bytes and args[0].data[:args[0].size] in weighed
            ):
                key.room_bytes -= size_bytes
            pos = next_pos
            # Serve the tickets that wait for a key that the command has written.
            if key.signalled and not serve(key):
                break
            if key.fetched and key._rows.store.read_times.waited:
                break
    except SlowPath:
        pass
    return pos


def apply_fast_path(rows, entry, uint64_t clock_ms, list replies, Py_ssize_t work_bytes):
    cdef Py_buffer view
    cdef const unsigned char *start
    cdef const unsigned char *stop
    cdef Py_ssize_t offset = entry.offset
    cdef Key key = Key.__new__(Key, rows, entry.served)
    key.begin(entry.index, clock_ms)
    key.answers = replies is not None
    key.reply_bytes = entry.left_bytes
    key.room_bytes = entry.room_bytes
    key.begun = entry.begun
    key.tag = entry.tag
    key.tickets = entry.tickets
    key.epoch_of = entry.epoch_of
    PyObject_GetBuffer(entry.payload, &view, PyBUF_SIMPLE)
    try:
        if not 0 <= offset <= view.len:
            raise ValueError(f"offset {offset} is outside the payload of {view.len} bytes")
        start = <const unsigned char *>view.buf
        stop = _apply(
            start + offset, start + view.len, key, replies, work_bytes,
            entry.weighs_all, entry.weighed,
        )
    finally:
        PyBuffer_Release(&view)
    key.save()
    entry.offset = stop - start
    entry.left_bytes = key.reply_bytes
    entry.room_bytes = key.room_bytes
    entry.begun = key.begun
    return key.earliest_ms


def apply_entries(
    rows, entry, uint64_t index, bytes entries not None, uint64_t clock_ms, list replies,
    Py_ssize_t work_bytes,
):
    cdef const unsigned char *start = <const unsigned char *>PyBytes_AS_STRING(entries)
    cdef const unsigned char *end = start + PyBytes_GET_SIZE(entries)
    cdef const unsigned char *pos = start
    cdef const unsigned char *payload
    cdef const unsigned char *stop
    cdef Py_ssize_t done_bytes
    cdef uint64_t ts_ms
    cdef Header header
    cdef Key key = Key.__new__(Key, rows, entry.served)
    # This is the digest behind the last complete entry. The cursor's also covers a partial one.
    cdef uint32_t digest = key._digest
    key.answers = replies is not None
    key.reply_bytes = entry.left_bytes
    key.tag = entry.tag
    key.tickets = entry.tickets
    key.epoch_of = entry.epoch_of
    while end - pos >= <Py_ssize_t>sizeof(Header) and work_bytes > 0 and not key.fetched:
        memcpy(&header, pos, sizeof(Header))
        payload = pos + sizeof(Header)
        if (
            header.kind != COMMANDS or header.size < TIMESTAMP_BYTES
            or end - payload < <Py_ssize_t>header.size
        ):
            break
        memcpy(&ts_ms, payload, TIMESTAMP_BYTES)
        clock_ms = max(clock_ms, ts_ms)
        key.begin(index, clock_ms)
        done_bytes = key.work_bytes
        key.room_bytes = entry.room_bytes
        try:
            stop = _apply(
                payload + TIMESTAMP_BYTES, payload + header.size, key, replies,
                done_bytes + work_bytes, entry.weighs_all, entry.weighed,
            )
        except BaseException:
            entry.index = index  # the operator has to know which entry of the run it is
            raise
        # Python has to finish this entry, so `entry` gets its progress.
        if stop != payload + header.size or key.signalled:
            entry.index = index
            entry.payload = PyBytes_FromStringAndSize(<const char *>payload, header.size)
            entry.offset = stop - payload
            entry.left_bytes = key.reply_bytes
            entry.room_bytes = key.room_bytes
            entry.begun = key.begun
            break
        work_bytes -= key.work_bytes - done_bytes + <Py_ssize_t>header.size
        pos = stop
        index += 1
        digest = key._digest
    key.save()
    return index, pos - start, digest, clock_ms, key.earliest_ms


cdef object _malformed(Py_ssize_t offset):
    return InvariantViolation(
        f"an entry's commands are canonical RESP, but not at byte {offset} of its payload"
    )


cdef tuple _read_command(const unsigned char *start, Py_ssize_t size, Py_ssize_t offset):
    cdef const unsigned char *end = start + size
    cdef const unsigned char *pos
    cdef const unsigned char *body
    cdef int64_t count = 0
    cdef int64_t length = 0
    cdef list args = []
    if not 0 <= offset < size or start[offset] != b"*":
        raise _malformed(offset)
    pos = eraft_read_length(start + offset + 1, end, &count)
    if pos == NULL or count == 0:
        raise _malformed(offset)
    while count:
        body = NULL
        if pos < end and pos[0] == b"$":
            body = eraft_read_length(pos + 1, end, &length)
        if body == NULL:
            raise _malformed(pos - start)
        if end - body - 2 < length or memcmp(body + length, b"\r\n", 2) != 0:
            raise _malformed(body - start)
        args.append(PyBytes_FromStringAndSize(<const char *>body, length))
        pos = body + length + 2
        count -= 1
    return args, pos - start


cpdef tuple read_command(payload, Py_ssize_t offset):
    cdef Py_buffer view
    PyObject_GetBuffer(payload, &view, PyBUF_SIMPLE)
    try:
        return _read_command(<const unsigned char *>view.buf, view.len, offset)
    finally:
        PyBuffer_Release(&view)


def timestamp(payload):
    cdef Py_buffer view
    cdef uint64_t ts_ms = 0
    PyObject_GetBuffer(payload, &view, PyBUF_SIMPLE)
    try:
        if view.len < TIMESTAMP_BYTES:
            raise InvariantViolation(
                f"a payload begins with a timestamp, but it has only {view.len} bytes"
            )
        memcpy(&ts_ms, view.buf, TIMESTAMP_BYTES)
        return ts_ms
    finally:
        PyBuffer_Release(&view)
