"""Transactions and idempotent requests on the fast path: the log has each as one command.

Most clients send everything from MULTI to EXEC at once. The parser then calls `Multi.read` to look
ahead through it, and `Multi.write` to append one `_EXEC` to the write batch. So no queued command
passes through Python. ERAFT.ONCE becomes one `_ONCE` in the same way.

A transaction is logged as `_EXEC_VALUE` instead if its first command returns one value, which may
be large, and all its other commands are bounded. Unlike an `_EXEC`, it is refused as a whole if its
entry has no room left for a large reply. A command is *bounded* if its arguments alone prove that
its reply is short and that no limit fails it.

`tag` is the tag of the client's database in standalone mode, where every request is relayed to its
leader. It is empty in cluster mode.

The twin `eraft._pure.client.multi` says which requests qualify.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.string cimport memcpy

from eraft._core.wire.checksum_h cimport (
    eraft_bucket, eraft_checksum_init, eraft_crc32,
)
from eraft._core.client.fast_commands cimport (
    READ, WRITE, Call, CommandTable, appends, is_bounded, is_large, is_named, takes_whole,
    values_of,
)
from eraft._core.client.write_batch cimport WriteBatch, row_key
from eraft._core.client.request_scanner cimport ARRAY, FAST_ARGS, Measure
from eraft._core.wire.resp_h cimport eraft_bulk_bytes, eraft_write_bulk, eraft_write_length

from eraft import limits

cdef enum:
    # ERAFT.ONCE key token
    TOKEN_ARGS = 3
    PUBLISH_ARGS = 3
    # _EXEC key watched
    WATCHED_AT = 2

eraft_checksum_init()

cdef Py_ssize_t _max_bytes = limits.CACHED_ROW_BYTES
cdef Py_ssize_t _max_token_bytes = limits.TOKEN_BYTES


cdef int append_tagged(
    WriteBatch batch, bytes tag, const Call *call, Measure measure, const unsigned char *data
) except -1:
    """Append a measured command in canonical form, with the tag before each of its keys."""
    cdef size_t size = <size_t>measure.size
    cdef size_t tag_size = <size_t>len(tag)
    cdef size_t own
    cdef unsigned char *pos
    cdef int i
    cdef int keys = 0
    for i in call.key_at[:call.keys]:
        own = <size_t>measure.sizes[i]
        size += eraft_bulk_bytes(tag_size + own) - eraft_bulk_bytes(own)
    pos = eraft_write_length(batch.room(<Py_ssize_t>size), b"*", <size_t>measure.args)
    pos = eraft_write_bulk(pos, call.command.name.data, <size_t>call.command.name.size)
    for i in range(1, <int>measure.args):
        own = <size_t>measure.sizes[i]
        if keys < call.keys and call.key_at[keys] == i:
            keys += 1
            pos = eraft_write_length(pos, b"$", tag_size + own)
            memcpy(pos, PyBytes_AS_STRING(tag), tag_size)
            pos += tag_size
        else:
            pos = eraft_write_length(pos, b"$", own)
        memcpy(pos, data + measure.offsets[i], own)
        memcpy(pos + own, b"\r\n", 2)
        pos += own + 2
    return 0


cdef class Multi:
    """The request that was read last. Each `read` overwrites it."""

    def __cinit__(self):
        self._measure = Measure(_max_bytes, _max_bytes, FAST_ARGS, _max_bytes)
        self._inner = WriteBatch(b"", _max_bytes)

    cdef Py_ssize_t read(
        self, CommandTable table, bytes tag, Measure measure, const unsigned char *data,
        Py_ssize_t size, log_message,
    ) except -1:
        """Read the request that a measured MULTI or ERAFT.ONCE begins.

        Return the size of the whole request in the input, or 0 for the slow path.
        """
        cdef bint found = False
        if measure.args == 1:
            found = table.transactions and is_named(measure, data, b"MULTI")
        elif measure.args > TOKEN_ARGS and not tag:
            found = table.tokens and is_named(measure, data, b"ERAFT.ONCE")
        if not found:
            return 0
        self._tag = tag
        self.bucket = -1
        self.values = 0
        self.appends = self._writes = self._begins_with_value = False
        self.names = []
        self._args = []
        self._copied = []
        self._inner.clear()
        # A command beyond the connection's limits is left to the parser, which refuses it.
        self._measure.limit(
            measure._value_limit_bytes,
            min(measure._command_limit_bytes, _max_bytes),
            min(measure._args_limit, FAST_ARGS),
        )
        if measure.args > 1:
            return measure.size if self._once(table, measure, data) else 0
        if not self._transaction(table, data + measure.size, size - measure.size, log_message):
            return 0
        return measure.size + self._measure.size

    cdef bint _transaction(
        self, CommandTable table, const unsigned char *data, Py_ssize_t size, log_message
    ) except -1:
        """Read the commands behind MULTI; return False for the slow path.

        After a success, `_measure.size` is the size of all of them, including EXEC.
        """
        cdef Measure measure = self._measure
        cdef Py_ssize_t pos = 0
        self.names.append(b"MULTI")
        while (
            self._add(table, data + pos, size - pos, only_bounded=not self._tag)
            or self._publish(data + pos, log_message)
        ):
            pos += measure.size
        if not self._writes or measure.args != 1 or not is_named(measure, data + pos, b"EXEC"):
            return False
        measure.size += pos
        self.name = b"EXEC"
        self.names.append(self.name)
        self.replies = b"+OK\r\n" + b"+QUEUED\r\n" * self._inner.count
        # The empty argument is for the watched keys, which `write` fills in.
        self._args = [b"_EXEC_VALUE" if self._begins_with_value else b"_EXEC", self._args[0], b""]
        return True

    cdef bint _once(
        self, CommandTable table, Measure measure, const unsigned char *data
    ) except -1:
        """Read the command of ERAFT.ONCE; return whether it takes the fast path."""
        cdef const unsigned char *key = data + measure.offsets[1]
        cdef const unsigned char *token = data + measure.offsets[2]
        cdef Py_ssize_t key_size = measure.sizes[1]
        cdef Py_ssize_t token_size = measure.sizes[2]
        cdef Py_ssize_t start = measure.offsets[2] + token_size + 2
        cdef bytes command
        if not 0 < token_size <= _max_token_bytes or measure.size > _max_bytes:
            return False
        # The arguments behind the token become a command of their own.
        command = b"*%d\r\n" % (measure.args - TOKEN_ARGS)
        command += PyBytes_FromStringAndSize(<const char *>data + start, measure.size - start)
        # Only a write whose reply has no stored value or element qualifies.
        if (
            not self._add(table, command, len(command), only_bounded=False)
            or not self._writes or self.values
            or not table.covers(key, key_size, READ | WRITE)
            or self.bucket != eraft_bucket(key, <size_t>key_size)
        ):
            return False
        self.name = b"ERAFT.ONCE"
        self.names = [self.name]
        self.replies = None
        # The checksum reveals a token that is used for two different requests. The empty argument
        # is for a reply that is known in advance, as that of a script is.
        self._args = [
            b"_ONCE",
            PyBytes_FromStringAndSize(<const char *>key, key_size),
            PyBytes_FromStringAndSize(<const char *>token, token_size),
            b"%d" % eraft_crc32(0, self._inner.data(), <size_t>self._inner.size_bytes),
            b"",
        ]
        return True

    cdef bint _add(
        self, CommandTable table, const unsigned char *data, Py_ssize_t size, bint only_bounded
    ) except -1:
        """Measure the next command and add it to `_inner`; return False if it does not qualify."""
        cdef Measure measure = self._measure
        cdef Call call
        cdef int bucket, at, values
        measure.clear()
        if size == 0 or measure.measure(data, size) != ARRAY:
            measure.clear()
            measure.error = None
            return False
        if measure.args > FAST_ARGS or not table.find(measure, data, &call):
            return False
        # An `_EXEC_VALUE` needs all later commands to be bounded. In cluster mode, a transaction
        # has `only_bounded` set, and an unbounded command sends it to the slow path. In standalone
        # mode, the transaction becomes an `_EXEC`, which the leader checks when it gets it.
        if not self._inner.count and table.returns_one_value(&call, measure):
            self._begins_with_value = True
        elif (only_bounded or self._begins_with_value) and not is_bounded(&call, measure, data):
            if only_bounded:
                return False
            self._begins_with_value = False
        if self._tag:
            # All keys of a database are in one bucket, so its number does not matter here.
            bucket = 0 if table.allows(&call, measure, data) else -1
        else:
            bucket = table.bucket_of(&call, measure, data)
        if bucket < 0 or self.bucket not in (-1, bucket):
            return False
        self.bucket = bucket
        # The parser reserves room for each stored value or element that the reply can have.
        values = values_of(&call)
        self.values += values
        self.appends |= appends(&call)
        # Only reads have a reply shape. That of a write is 0.
        self._writes |= call.shape == 0
        if call.copies or values:
            for at in call.key_at[:call.keys]:
                key = (data + measure.offsets[at])[:measure.sizes[at]]
                self._copied.append((key, takes_whole(&call)))
        # The first key of the transaction names its bucket in the log.
        if not self._args:
            self._args.append(self._tag + (data + measure.offsets[1])[:measure.sizes[1]])
        if self._tag:
            append_tagged(self._inner, self._tag, &call, measure, data)
        else:
            measure.copy(data, call.command.name.data, self._inner.room(measure.size))
        self.names.append(<object>call.command.text)
        return self._inner.size_bytes <= _max_bytes

    cdef bint _publish(self, const unsigned char *data, log_message) except -1:
        """Add the command that `_add` has measured, if it is a PUBLISH that may be logged."""
        cdef Measure measure = self._measure
        if (
            log_message is None or measure.args != PUBLISH_ARGS
            or not is_named(measure, data, b"PUBLISH")
            or self.names.count(b"PUBLISH") >= limits.RELAY_COUNTED_MESSAGES
            or (logged := log_message(measure.arguments(data), self._tag)) is None
        ):
            return False
        self._inner.add(logged)
        self.names.append(b"PUBLISH")
        return self._inner.size_bytes <= _max_bytes

    cdef bint cheap(self, WriteBatch batch) except -1:
        """Whether the commands copy only values that are small."""
        cdef bytes key
        for key, whole in self._copied:
            if is_large(batch, row_key(batch, self.bucket, key, len(key)), whole):
                return False
        return True

    cdef int write(self, WriteBatch batch, bytes watched) except -1:
        """Append the request to a write batch, as one command.

        Only a relayed transaction can have `watched` keys.
        """
        cdef Py_ssize_t inner_size = self._inner.size_bytes
        cdef size_t size = eraft_bulk_bytes(<size_t>inner_size) + 4  # *N CR LF
        cdef unsigned char *pos
        if watched:
            self._args[WATCHED_AT] = watched
        for arg in self._args:
            size += eraft_bulk_bytes(<size_t>len(arg))
        pos = batch.room(<Py_ssize_t>size)
        pos = eraft_write_length(pos, b"*", <size_t>len(self._args) + 1)
        for arg in self._args:
            pos = eraft_write_bulk(pos, PyBytes_AS_STRING(arg), <size_t>len(arg))
        eraft_write_bulk(pos, self._inner.data(), <size_t>inner_size)
        return 0
