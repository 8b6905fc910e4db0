"""The fast path of `redis.call`: a script's commands, executed by their compiled handlers.

The leader runs a script on a write set, and logs only the commands that wrote. Job libraries make
many calls for each job, so these should not pass through the interpreter. `lua_calls` gives each
command to `CallsBase.call`, and transactions on a write set come the same way. `FastCalls` checks
the command and runs its handler. All that it cannot do goes to the subclass's `call_declared`.

The twin `eraft._pure.lua.fast_calls` documents the interface.
"""

from libc.stdint cimport uint64_t
from libc.string cimport memcpy

from eraft._core.client.fast_commands cimport Call, CommandTable, FastCommand, inspect
from eraft._core.kv.key_index cimport Position, may_be_paged
from eraft._core.kv.key_table_h cimport (
    eraft_keytable_expiry, eraft_keytable_has, eraft_keytable_put, eraft_keytable_remove,
)
from eraft._core.client.multi cimport append_tagged
from eraft._core.client.write_batch cimport WriteBatch
from eraft._core.client.request_scanner cimport FAST_ARGS, Measure
from eraft._core.kv.handler_table cimport Command, find_command, read_args
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk, array_bytes, bulk_of, text_of
from eraft._core.wire.checksum_h cimport eraft_bucket, eraft_checksum_init
from eraft._core.wire.resp_h cimport eraft_write_bulk, eraft_write_length

from eraft import limits
from eraft._core.kv.key_cursor import SlowPath
from eraft.fast_syntax import DELETIONS
from eraft.types import BUCKETS

eraft_checksum_init()

cdef frozenset _deletions = DELETIONS
cdef object _left = object()  # in place of a reply: the declared function has to execute it
cdef bytes _served = b"\1" * BUCKETS  # all buckets: `_execute` checks that of each key
cdef Py_ssize_t _max_bytes = limits.CACHED_ROW_BYTES


cdef list _texts(const Bulk *words, int count):
    return [text_of(&words[i]) for i in range(count)]


cdef class FastCalls:
    def __init__(self, write_set, rows, uint64_t index, uint64_t clock_ms):
        self._key = Key(write_set, _served)
        self._key.begin(index, clock_ms)
        self._key.answers = True
        self._index = rows.key_index
        self._changed = write_set.rows
        self._large = rows.large
        self._encoded = WriteBatch(b"", _max_bytes)
        self._logged = WriteBatch(b"", _max_bytes)
        self._measure = Measure(_max_bytes, _max_bytes, FAST_ARGS, _max_bytes)

    cpdef Py_ssize_t count_changes(self) except -1:
        cdef Py_ssize_t replaced = self._key._rows.replaced + self._key._replaced
        return len(self._changed) + replaced + self.notifications

    cdef bint _encode(self, const Bulk *words, int count) except -1:
        """Encode the command into `_encoded`, and measure it; return False if it is too large."""
        cdef Measure measure = self._measure
        cdef size_t size = array_bytes(words, count)
        cdef unsigned char *start
        cdef unsigned char *pos
        cdef int i
        if size > <size_t>_max_bytes:
            return False
        self._encoded.clear()
        start = self._encoded.room(<Py_ssize_t>size)
        pos = eraft_write_length(start, b"*", <size_t>count)
        for i in range(count):
            pos = eraft_write_bulk(pos, words[i].data, <size_t>words[i].size)
            measure.offsets[i] = <int>(pos - 2 - words[i].size - start)
            measure.sizes[i] = <int>words[i].size
        measure.size = <Py_ssize_t>size
        measure.args = count
        return True

    cdef object _execute(
        self, CommandTable table, const Bulk *words, int count, int bucket, bytes tag,
        WriteBatch writes,
    ):
        """Execute a command and return its reply; or change nothing, and return `_left`.

        A write is appended to `writes`, in its logged form. A read-only script passes None.
        """
        cdef Measure measure = self._measure
        cdef WriteBatch encoded = self._encoded
        cdef WriteBatch logged = self._logged
        cdef Key key = self._key
        cdef Bulk[FAST_ARGS] bulks
        cdef const Command *command
        cdef FastCommand inspected
        cdef Call call
        cdef int keys, at
        cdef bint is_write
        cdef object name, reply, syntax
        cdef list existing = None
        if self.left_bytes <= 0 or not self._encode(words, count):
            return _left
        if not table.find(measure, encoded.data(), &call):
            name = text_of(&words[0]).upper()
            if name not in table.inspectors:
                return _left
            syntax = inspect(table.inspectors[name], _texts(words, count), &inspected, &call, True)
            if syntax is None or syntax.name != name or call.keys == 0:
                return _left
        name = <object>call.command.text
        keys = call.keys
        is_write = not call.shape
        if call.key_at[keys - 1] != keys:  # the loop below needs the keys to come first
            return _left
        if not table.allows(&call, measure, encoded.data()):
            return _left
        if is_write and writes is None:
            return _left
        logged.clear()
        append_tagged(logged, tag, &call, measure, encoded.data())
        if read_args(logged.data(), logged.data() + logged.size_bytes, bulks, &count) == NULL:
            return _left
        command = find_command(bulks, count)
        if command == NULL:
            return _left
        # DEL and UNLINK are logged with only the keys that existed, and not at all without any.
        if is_write and name in _deletions:
            existing = []
        for at in range(keys, 0, -1):  # backwards, to leave the cursor at the first key
            if eraft_bucket(bulks[at].data, <size_t>bulks[at].size) != bucket:
                return _left
            key.move(&bulks[at])
            if not self._known(bucket):
                return _left
            if existing is not None and key.find():
                existing.append(text_of(&bulks[at]))
        if existing is not None:
            # Moving again clears the expiry time that `find` has left in the cursor.
            key.move(&bulks[1])
        key.reply_bytes = _max_bytes
        try:
            reply = command.function(key, bulks, count)
        except SlowPath:
            return _left
        self.left_bytes -= logged.size_bytes + key.work_bytes
        key.work_bytes = 0
        self.size_bytes = key._size_bytes
        if existing:
            writes.add([name, *reversed(existing)])
        elif is_write and existing is None:
            memcpy(writes.room(logged.size_bytes), logged.data(), <size_t>logged.size_bytes)
        return reply

    cdef bint _known(self, int bucket) except -1:
        """Copy the state of the cursor's key from the replica's key index into the write set's.

        Return False for the slow path: the key is not yet indexed, is large, or has expired.
        """
        cdef Key key = self._key
        cdef Position pos
        cdef uint64_t expiry_ms
        if key._row_key in self._changed:
            return True
        if not self._index.knows(key._row_key):
            return False
        self._index.pos(key._row_key, bucket, &pos)
        if key._row_key in self._large and not may_be_paged(&pos):  # a root is small
            return False
        expiry_ms = eraft_keytable_expiry(pos.table, pos.number)
        if not eraft_keytable_has(pos.table, pos.number):
            eraft_keytable_remove(key._pos.table, key._pos.number)
        elif 0 < expiry_ms <= key.clock_ms:
            return False  # the write set has to note that a script has seen the key expired
        elif eraft_keytable_put(key._pos.table, key._pos.number, expiry_ms) < 0:
            raise MemoryError
        return True


cdef class CallsBase:
    def __call__(self, list args not None):
        cdef Bulk[FAST_ARGS] words
        cdef int count = len(args) if len(args) <= FAST_ARGS else 0
        cdef int i
        for i in range(count):
            words[i] = bulk_of(<bytes?>args[i])
        return self.call(words, count, args)

    cdef object call(self, const Bulk *words, int count, list args):
        """Execute a command, on the fast path if possible, and return its reply.

        The fast path reads `count` arguments from `words`, and is skipped if `count` is 0. The slow
        path needs them as a list: that is `args`, or is made from `words` if `args` is None.
        """
        cdef bint is_before_writes = self.writes.count == 0
        reply = _left
        if count and self.fast is not None and self.fast_path_commands is not None:
            reply = self.fast._execute(
                self.fast_path_commands, words, count, self.bucket, self.tag,
                None if self.reads_only else self.writes,
            )
        if reply is _left:
            reply = self.call_declared(_texts(words, count) if args is None else args)
        elif not self.key:
            # `_execute` has checked that the first argument is a key of the script's bucket.
            self.key = text_of(&words[1])
        # Each reply is stored until a command has written, so that of the first write remains.
        if is_before_writes:
            self.write_reply = reply
        return reply
