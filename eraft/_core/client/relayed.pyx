"""The leader's scanner of relayed commands.

In standalone mode, a front sends its clients' commands to the leader in batches. The leader has to
check each of them, which would be slow in Python. So it calls `skip_requests` to pass over the
writes that need no estimate of their cost, and `answer_reads` to answer the small reads. Both stop
at the first command that needs Python.

The twin `eraft._pure.client.relayed` documents the interface.
"""

from cpython.bytes cimport PyBytes_AS_STRING
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcmp

from eraft._core.client.fast_commands cimport (
    Call, CommandTable, FastCommand, inspect, is_bounded, may_be_large, values_of,
)
from eraft._core.client.fast_reads cimport count_replies, encode as encode_rows
from eraft._shared.pending_replies cimport Counts
from eraft._core.client.request_scanner cimport FAST_ARGS, Measure
from eraft._core.client.row_finder cimport RowFinder
from eraft._core.client.write_batch cimport WriteBatch
from eraft._core.kv.handler_table cimport MAX_ARGS, Command, find_command, read_args
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk, begins_with, bulk_of, new_key, text_of
cimport eraft._core.kv.watching as watching
from eraft._core.wire.checksum_h cimport eraft_bucket, eraft_checksum_init
from eraft._core.wire.reply_codec cimport encode as encode_cached

from eraft import limits
from eraft._core.kv.key_cursor import SlowPath
from eraft.fast_syntax import ReplyShape
from eraft.types import BUCKETS


cdef enum:
    # Keys that are looked up together, so that their cache misses overlap.
    RUN_KEYS = 32

eraft_checksum_init()

cdef Py_ssize_t _max_bytes = limits.CACHED_ROW_BYTES
cdef Py_ssize_t _reply_bytes = limits.LARGE_READ_BYTES
cdef Py_ssize_t _command_bytes = limits.COMMAND_WORK_BYTES
cdef Py_ssize_t _inspection_bytes = limits.INSPECTION_WORK_BYTES
cdef int64_t _call_shape = ReplyShape.CALL
cdef bytes _served = b"\1" * BUCKETS  # all buckets: the caller has checked the ownership

# The present command, as `_read` leaves it. All scanners share these variables.
cdef Measure _measure = Measure(_max_bytes, _max_bytes, FAST_ARGS, _max_bytes)
cdef Bulk[MAX_ARGS] _args
cdef Call _call
cdef const unsigned char *_start
# If an inspector has described that command: its syntax, and the object that owns the strings.
cdef FastCommand _inspected
cdef object _syntax


cdef class Scanner:
    def __cinit__(
        self, CommandTable table not None, bytes tag not None, bytes commands not None,
        Py_ssize_t inspections=0,
    ):
        self._inspections = inspections
        self._table = table
        self._tag = tag
        self._commands = commands

    cpdef Py_ssize_t skip_cheap(
        self, WriteBatch batch, Py_ssize_t max_values, bint only_bounded=False
    ) except -1:
        cdef Py_ssize_t values = 0
        cdef Py_ssize_t own
        cdef int bucket = eraft_bucket(self._tag, <size_t>len(self._tag))
        while self._read():
            own = values_of(&_call)
            if values + own > max(max_values, 0):
                break
            if only_bounded and not is_bounded(&_call, _measure, _start):
                break
            if (_call.copies or own) and may_be_large(&_call, batch, bucket, _measure, _start):
                break
            values += own
            self.offset += _measure.size
            self.count += 1
        return values

    cpdef Py_ssize_t skip_requests(self, WriteBatch batch, Py_ssize_t max_values) except -1:
        cdef Py_ssize_t values = 0
        cdef Py_ssize_t own
        while True:
            values += self.skip_cheap(batch, max_values - values)
            own = self._skip_transaction(batch, max_values - values)
            if own < 0:
                return values
            values += own

    cdef Py_ssize_t _skip_transaction(self, WriteBatch batch, Py_ssize_t max_values) except -2:
        """Pass over a transaction that may be logged as it is; return its values, or else -1."""
        cdef Bulk rest = bulk_of(self._commands)
        cdef const unsigned char *start = rest.data
        cdef const unsigned char *end
        cdef Py_ssize_t values = 0
        cdef int count = 0
        cdef Scanner inner
        if not 0 <= self.offset < rest.size:
            return -1
        rest = Bulk(start + self.offset, rest.size - self.offset)
        cdef bint has_value = begins_with(&rest, b"*4\r\n$11\r\n_EXEC_VALUE\r\n")
        if not (has_value or begins_with(&rest, b"*4\r\n$5\r\n_EXEC\r\n")):
            return -1
        end = read_args(rest.data, rest.data + rest.size, _args, &count)
        # Behind the name come a key that names the bucket, the watched keys, and the commands.
        if end == NULL or not begins_with(&_args[1], self._tag):
            return -1
        if _args[3].size > _max_bytes:
            return -1
        if _args[2].size and not watching.are_present(&_args[2], self._tag):
            return -1
        inner = Scanner.__new__(Scanner, self._table, self._tag, text_of(&_args[3]))
        if has_value:
            values = inner._skip_first_value(batch)
            if not values:
                return -1
        values += inner.skip_cheap(batch, max_values - values, True)
        if inner.offset != len(inner._commands) or values > max(max_values, 0):
            return -1
        self.offset = end - start
        self.count += 1
        return values

    cdef Py_ssize_t _skip_first_value(self, WriteBatch batch) except -1:
        """Pass over a command that returns one small value; return how many that were."""
        cdef int bucket = eraft_bucket(self._tag, <size_t>len(self._tag))
        if not (self._read() and self._table.returns_one_value(&_call, _measure)):
            return 0
        if may_be_large(&_call, batch, bucket, _measure, _start):
            return 0
        self.offset += _measure.size
        return 1

    def answer_reads(
        self, rows, uint64_t clock_ms, uint64_t now_ms, list parts not None,
        Counts counts not None, Py_ssize_t limit_bytes, epoch_of=None,
    ):
        cdef RowFinder finder = RowFinder.__new__(RowFinder)
        cdef Py_ssize_t work_bytes = 0
        cdef Py_ssize_t run_keys = RUN_KEYS
        cdef Key key = None
        cdef bytes data
        cdef bint is_fast
        finder.open(rows)
        while work_bytes < limit_bytes:
            is_fast = self._read() and _call.shape != 0
            # With `epoch_of`, a command that is no fast-path read may still be a WATCH.
            if not is_fast and (epoch_of is None or self.offset == len(self._commands)):
                break
            # The shapes below CALL need only rows. All others need a compiled handler.
            if is_fast and _call.shape & 0xFF < _call_shape:
                data = self._look_up(finder, run_keys, clock_ms, now_ms, counts)
                if not data and run_keys > 1:  # a key needs Python: answer those before it singly
                    run_keys = 1
                    continue
                work_bytes += finder.work_bytes
            else:
                if key is None:
                    key = Key(rows, _served)
                    key.begin(0, clock_ms)
                    key.answers = True
                    key.now_ms = now_ms
                    key.tag = self._tag
                    key.epoch_of = epoch_of
                data = self._handle(key, counts) if is_fast else self._watch(key)
                work_bytes += _command_bytes + key.work_bytes + len(data)
                if is_fast and _call.is_inspected:
                    work_bytes += _inspection_bytes
            if not data:
                break
            parts.append(data)
        return work_bytes

    cdef bytes _look_up(
        self, RowFinder finder, Py_ssize_t run_keys, uint64_t clock_ms, uint64_t now_ms,
        Counts counts,
    ):
        """Answer the present command from its rows, and the next ones that have its shape."""
        cdef int bucket = eraft_bucket(_args[1].data, <size_t>_args[1].size)
        cdef int at
        cdef bytes prefix = finder.rows.data_prefix
        cdef bytes data = None
        cdef Py_ssize_t start = self.offset
        cdef int64_t shape = _call.shape
        cdef list keys = []
        cdef list found
        # A command such as MGET has one reply for all its keys, so no other can join it.
        if count_replies(shape, 2) == 1:
            run_keys = 1
        while not keys or (len(keys) < run_keys and self._read() and _call.shape == shape):
            for at in _call.key_at[:_call.keys]:
                keys.append(new_key(prefix, bucket, _args[at].data, _args[at].size))
            self.offset += _measure.size
        found = finder.find(keys)
        if found is not None:
            # `reply_codec` encodes replies of these shapes as RESP3, whatever the client speaks.
            data = encode_rows(found, 0, len(found), shape, clock_ms, now_ms, 3, counts)
        if data:
            self.count += count_replies(shape, len(keys))
        else:
            self.offset = start
        return data

    cdef bytes _handle(self, Key key, Counts counts):
        """Answer the present command by its compiled handler; empty if it is left to Python."""
        cdef const Command *command = find_command(_args, <int>_measure.args)
        key.work_bytes = key.hits = key.misses = 0
        if command == NULL:
            return b""
        key.reply_bytes = _reply_bytes
        key.move(&_args[1])
        try:
            reply = command.function(key, _args, <int>_measure.args)
        except SlowPath:
            return b""
        counts.hits += key.hits
        counts.misses += key.misses
        self.offset += _measure.size
        self.count += 1
        return encode_cached(reply)

    cdef bytes _watch(self, Key key):
        """Answer the present command if it is a WATCH; empty if it is left to Python."""
        cdef Bulk commands = bulk_of(self._commands)
        cdef const unsigned char *end
        cdef int count = 0
        key.work_bytes = 0
        if not 0 <= self.offset < commands.size:
            return b""
        end = read_args(commands.data + self.offset, commands.data + commands.size, _args, &count)
        if end == NULL or text_of(&_args[0]) != b"WATCH":
            return b""
        try:
            watched = watching.watch(key, &_args[1], count - 1, self._tag)
        except SlowPath:
            return b""
        self.offset = end - commands.data
        self.count += 1
        return encode_cached(watched)

    cdef bint _read(self) except -1:
        """Read the command at `offset`; return whether it is a small fast-path one."""
        global _start
        cdef const unsigned char *start = <const unsigned char *>PyBytes_AS_STRING(self._commands)
        cdef const unsigned char *end = start + len(self._commands)
        cdef const Bulk *key
        cdef int count = 0
        cdef int i
        if not 0 <= self.offset < end - start:
            return False
        start += self.offset
        _start = start
        end = read_args(start, end, _args, &count)
        if end == NULL or end - start > _max_bytes or count > FAST_ARGS:
            return False
        # The table takes a measured command, so fill in `_measure` as the parser would.
        _measure.size = end - start
        _measure.args = count
        for i in range(count):
            _measure.offsets[i] = <int>(_args[i].data - start)
            _measure.sizes[i] = <int>_args[i].size
        if not (self._table.find(_measure, start, &_call) or self._inspect()):
            return False
        for i in range(_call.keys):
            key = &_args[_call.key_at[i]]
            if not begins_with(key, self._tag):
                return False
        # The table ignores the case of a name, but the log must have it in upper case.
        return _args[0].size == _call.command.name.size and not memcmp(
            _args[0].data, _call.command.name.data, <size_t>_args[0].size
        )

    cdef bint _inspect(self) except -1:
        """Let an inspector describe the present command in `_call`; return whether it has."""
        global _syntax
        cdef bytes name = (<const char *>_args[0].data)[:_args[0].size]
        # The canonical name of a subcommand is `COMMAND|SUBCOMMAND`.
        inspector = self._table.inspectors.get(name.partition(b"|")[0])
        if inspector is None or self._inspections <= 0:
            return False
        self._inspections -= 1
        args = [(<const char *>it.data)[:it.size] for it in _args[:_measure.args]]
        _syntax = inspect(inspector, args, &_inspected, &_call)
        return _syntax is not None
