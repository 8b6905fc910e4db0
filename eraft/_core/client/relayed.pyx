"""Compiled twin of `eraft._pure.client.relayed`, which has the documentation."""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING
from libc.stdint cimport uint64_t
from libc.string cimport memcmp

from eraft._core.client.fast_commands cimport Call, CommandTable, may_be_logged, returns_value
from eraft._core.client.pending_replies cimport Counts
from eraft._core.client.request_scanner cimport FAST_ARGS, Measure
from eraft._core.client.write_batch cimport WriteBatch, row_key
from eraft._core.kv.fast_writes cimport Command, find_command, read_args
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk
from eraft._core.wire.checksum_h cimport eraft_bucket, eraft_checksum_init

from eraft import limits
from eraft._core.kv.key_cursor import SlowPath
from eraft.types import BUCKETS

eraft_checksum_init()

cdef Py_ssize_t _max_bytes = limits.CACHED_ROW_BYTES
cdef Py_ssize_t _reply_bytes = limits.LARGE_READ_BYTES
cdef Py_ssize_t _command_bytes = limits.COMMAND_WORK_BYTES
cdef bytes _served = b"\1" * BUCKETS  # the caller looks at the bucket

# The command that any scanner has read last.
cdef Measure _measure = Measure(_max_bytes, _max_bytes, FAST_ARGS, _max_bytes)
cdef Bulk[FAST_ARGS] _args
cdef Call _call


@cython.final
cdef class Scanner:
    cdef public Py_ssize_t offset
    cdef readonly Py_ssize_t count
    cdef CommandTable _table
    cdef bytes _tag, _commands

    def __cinit__(self, CommandTable table not None, bytes tag not None, bytes commands not None):
        self._table = table
        self._tag = tag
        self._commands = commands

    def skip_cheap(self, WriteBatch batch not None, Py_ssize_t max_values):
        cdef Py_ssize_t values = 0
        while self._read() and may_be_logged(&_call):
            if returns_value(&_call):
                if values >= max_values or _may_be_large(batch, &_args[1]):
                    break
                values += 1
            elif _call.copies:
                break
            self.offset += _measure.size
            self.count += 1
        return values

    def answer_reads(
        self, rows, uint64_t clock_ms, uint64_t now_ms, list replies not None,
        Counts counts not None, Py_ssize_t work_bytes,
    ):
        cdef const Command *command
        cdef Key key = Key(rows, _served)
        cdef bint is_hit
        key.begin(0, max(clock_ms, now_ms))
        key.answers = True
        try:
            while key.work_bytes < work_bytes and self._read() and _call.shape:
                command = find_command(_args, <int>_measure.args)
                if command == NULL:
                    break
                key.move(&_args[1])
                key.look()
                if clock_ms < key.expiry_ms <= now_ms:  # the log's clock has to pass that first
                    break
                is_hit, key.reply_bytes = key.find(), _reply_bytes
                replies.append(command.function(key, _args, <int>_measure.args))
                counts.hits += is_hit
                counts.misses += not is_hit
                key.work_bytes += _command_bytes + _reply_bytes - key.reply_bytes
                self.offset += _measure.size
        except SlowPath:
            pass
        return key.work_bytes

    cdef bint _read(self) except -1:
        """Read the command at `offset`; return whether it is a small fast-path one."""
        cdef const unsigned char *start = <const unsigned char *>PyBytes_AS_STRING(self._commands)
        cdef const unsigned char *end = start + len(self._commands)
        cdef Py_ssize_t tag_size = len(self._tag)
        cdef const Bulk *key
        cdef int count = 0, i
        if not 0 <= self.offset < end - start:
            return False
        start += self.offset
        end = read_args(start, end, _args, &count)
        if end == NULL or end - start > _max_bytes:
            return False
        _measure.size, _measure.args = end - start, count
        for i in range(count):
            _measure.offsets[i], _measure.sizes[i] = _args[i].data - start, _args[i].size
        if not self._table.find(_measure, start, &_call):
            return False
        for i in range(_call.keys):
            key = &_args[_call.key_at[i]]
            if key.size < tag_size or memcmp(key.data, <char *>self._tag, <size_t>tag_size) != 0:
                return False
        return memcmp(_args[0].data, _call.command.name.data, <size_t>_args[0].size) == 0


cdef bint _may_be_large(WriteBatch batch, const Bulk *key) except -1:
    return batch.large_rows is None or (len(batch.large_rows) > 0 and row_key(
        batch, eraft_bucket(key.data, <size_t>key.size), key.data, key.size
    ) in batch.large_rows)
