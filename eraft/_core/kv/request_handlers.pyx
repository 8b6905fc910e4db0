"""Compiled handlers of messages, idempotent requests, transactions and relayed batches.

`_ONCE`, `_EXEC` and `_EXEC_VALUE` wrap the commands of clients, and relayed writes arrive in a
`_BATCH`. With these handlers, `apply` reaches the inner commands without leaving compiled code.

`handler_table` has the rules, with one exception: transactions and batches may raise `SlowPath`
half-way. They then leave their progress in `Key.begun`, from where Python continues.
"""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_GET_SIZE
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport int64_t, uint32_t, uint64_t
from libc.string cimport memcpy

# `limits.NAME` is a C variable if constants.pxd declares it. Other names come from `eraft.limits`.
cimport eraft._core.constants as limits
from eraft._core.wire.checksum_h cimport eraft_checksum_init, eraft_crc32
from eraft._core.wire.reply cimport encode
from eraft._core.wire.reply_codec cimport encode as encode_cached, weight
from eraft._core.kv.handler_table cimport (
    MAX_ARGS, Command, find_command, read_args, read_integer, register,
)
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk, digest_row
from eraft._core.kv.ticket_handlers cimport serve
cimport eraft._core.kv.watching as watching

from eraft import limits
from eraft._core.kv.handler_table import alias
from eraft._core.kv.key_cursor import SlowPath
from eraft._core.wire.reply import ReplyError

cdef extern from * nogil:
    uint64_t __builtin_bswap64(uint64_t number)

cdef enum:
    BUCKET_BYTES = 2
    PREFIX_BYTES = 5  # generation and kind
    BATCHES = 16  # `eraft.storage.rows.BATCHES`
    NODE_BYTES = 8
    SEQUENCE_BYTES = 16

cdef enum Wrapper:
    EXEC
    EXEC_VALUE
    BATCH

eraft_checksum_init()

cdef Py_ssize_t _batch_reply_bytes = limits.RELAY_RESERVED_BYTES
cdef Py_ssize_t _token_size = limits.TOKEN_BYTES
cdef const char *_token_kinds = b"\x08\x09"  # `eraft.storage.rows.TOKENS`


cdef object _publish(Key key, const Bulk *args, int count):
    """`_PUBLISH key channel message receivers` and `_SPUBLISH`: see `eraft.shardkv.pubsub`."""
    cdef int64_t receivers = read_integer(&args[4])
    cdef bytes kind = b"smessage" if args[0].data[1] == b"S" else b"message"
    cdef list events = key._rows.events[key._version]
    events.append([kind, args[2].data[:args[2].size], args[3].data[:args[3].size]])
    key.work_bytes += args[3].size
    return receivers

register(b"_PUBLISH", 5, 5, _publish)
alias(b"_SPUBLISH", b"_PUBLISH")


cdef bint _bit(bytearray bits, uint32_t hashed, bint mark) except -1:
    """Return whether a filter of idempotency tokens has the bit of a hash; with `mark`, set it."""
    cdef unsigned char *positions = <unsigned char *>PyByteArray_AS_STRING(bits)
    cdef uint64_t bit = hashed % (8 * <uint64_t>PyByteArray_GET_SIZE(bits))
    cdef unsigned char mask = <unsigned char>(1 << (bit & 7))
    cdef bint known = positions[bit >> 3] & mask != 0
    if mark:
        positions[bit >> 3] |= mask
    return known


cdef object _execute_within(Key key, const Bulk *command):
    """Execute the command within a `_ONCE`; SlowPath if its reply would contain a value."""
    cdef Bulk[MAX_ARGS] args
    cdef int count = 0
    cdef const unsigned char *end = command.data + command.size
    cdef const Command *found = NULL
    cdef bint answers = key.answers
    cdef Py_ssize_t reply_bytes = key.reply_bytes
    if read_args(command.data, end, args, &count) == end and args[0].data[0] != b"_":
        found = find_command(args, count)
    if found == NULL:
        raise SlowPath
    key.move(&args[1])
    if not key.owned:
        raise SlowPath
    key.answers = True
    # With a negative room, a handler raises SlowPath instead of returning a value.
    key.reply_bytes = -1
    try:
        return found.function(key, args, count)
    finally:
        key.answers = answers
        key.reply_bytes = reply_bytes


cdef bytes _named_key(Key key, char kind, const Bulk *token):
    """Return the key of the row of a token or a batch, in the bucket of the present key."""
    cdef Py_ssize_t start = PREFIX_BYTES + BUCKET_BYTES
    cdef bytes row_key = PyBytes_FromStringAndSize(NULL, start + token.size)
    cdef char *name = PyBytes_AS_STRING(row_key)
    memcpy(name, PyBytes_AS_STRING(key._row_key), <size_t>start)
    name[PREFIX_BYTES - 1] = kind
    memcpy(name + start, token.data, <size_t>token.size)
    return row_key


cdef bytes _token_row(uint64_t expiry_ms, const Bulk *digest, bytes reply):
    cdef Py_ssize_t reply_size = PyBytes_GET_SIZE(reply)
    cdef uint64_t expiry = __builtin_bswap64(expiry_ms)
    cdef bytes row = PyBytes_FromStringAndSize(
        NULL, <Py_ssize_t>sizeof(expiry) + digest.size + 1 + reply_size
    )
    cdef char *pos = PyBytes_AS_STRING(row)
    memcpy(pos, &expiry, sizeof(expiry))
    pos += sizeof(expiry)
    memcpy(pos, digest.data, <size_t>digest.size)
    pos[digest.size] = b" "
    memcpy(pos + digest.size + 1, PyBytes_AS_STRING(reply), <size_t>reply_size)
    return row


cdef object _once(Key key, const Bulk *args, int count):
    """`_ONCE key token digest reply command` with a new token: see `eraft.shardkv.idempotency`."""
    cdef object rows = key._rows
    cdef uint64_t token_ms = limits.TOKEN_MS
    cdef uint64_t expiry_ms = key.clock_ms + token_ms
    cdef uint64_t period = expiry_ms // token_ms
    cdef int newest = period % 2
    cdef int pos
    cdef bytes row_key
    cdef uint32_t hashed
    cdef object reply
    # Tokens are kept by the period in which they expire, and two periods are alive at a time.
    # Python handles the first token of a period, and a request that brings its reply.
    if args[4].size or args[2].size > _token_size or rows.token_period != period:
        raise SlowPath
    row_key = _named_key(key, _token_kinds[newest], &args[2])
    hashed = eraft_crc32(
        0, <const unsigned char *>PyBytes_AS_STRING(row_key) + PREFIX_BYTES,
        <size_t>(BUCKET_BYTES + args[2].size),
    )
    # A known token is a repetition, which Python answers. The filters save most reads of rows.
    for pos in range(2):
        if _bit(rows.token_filters[pos], hashed, False) and (
            rows.get(_named_key(key, _token_kinds[pos], &args[2])) is not None
        ):
            raise SlowPath
    reply = _execute_within(key, &args[5])
    # The numbers select the only reply of the list, and RESP3.
    key._change(row_key, _token_row(expiry_ms, &args[3], encode([reply], 0, 1, 3, cached=True)))
    _bit(rows.token_filters[newest], hashed, True)
    return reply

register(b"_ONCE", 6, 6, _once)


cdef list _execute_all(Key key, const Bulk *commands, Wrapper wrapper):
    """Execute the commands within a transaction or a batch; return their replies if needed.

    After SlowPath, Python continues at `key.begun`. It also takes over the rest of a batch whose
    replies have reached limits.BATCH_REPLY_BYTES.
    """
    cdef Bulk[MAX_ARGS] inner
    cdef int inner_count = 0
    cdef const unsigned char *end = commands.data + commands.size
    cdef const unsigned char *pos = commands.data
    cdef const unsigned char *next_pos
    cdef const Command *found
    cdef list replies = None
    cdef Py_ssize_t offset, room_bytes
    cdef bint is_batch = wrapper == BATCH
    cdef object reply
    if key.begun is not None:
        # The third item is the progress of the next inner command, which resumes in the same way.
        offset, replies, key.begun = key.begun
        pos += offset
    if replies is None and key.answers:
        replies = []
    # Only a batch has this limit. For a transaction, the room stays at 1.
    room_bytes = <Py_ssize_t>limits.BATCH_REPLY_BYTES - weight(replies) if is_batch else 1
    try:
        while pos < end:
            next_pos = read_args(pos, end, inner, &inner_count)
            found = find_command(inner, inner_count) if next_pos != NULL else NULL
            # Of the internal commands, only messages may be nested, and transactions within a
            # batch.
            if found == NULL or not (
                inner[0].data[0] != b"_" or found.function == _publish
                or (is_batch and (found.function == _exec or found.function == _exec_value))
            ):
                raise SlowPath
            if key.work_bytes > key.turn_bytes or room_bytes <= 0:
                raise SlowPath
            if found.keyed:
                key.move(&inner[1])
                if not key.owned:
                    raise SlowPath
            reply = found.function(key, inner, inner_count)
            if wrapper == EXEC_VALUE and pos == commands.data and type(reply) is ReplyError:
                raise SlowPath  # it has changed nothing, and Python knows the errors of limits
            if replies is not None:
                replies.append(reply)
                room_bytes -= weight(reply) if is_batch else 0
            pos = next_pos
            if is_batch and key.signalled and not serve(key):
                raise SlowPath
    except SlowPath:
        # If nothing has been executed, `begun` stays None, and Python starts from the beginning.
        if pos > commands.data or key.begun is not None:
            key.begun = pos - commands.data, replies, key.begun
        raise
    return replies


cdef int _check_watched(Key key, const Bulk *watched) except -1:
    """Raise SlowPath if a transaction may have to be aborted, unless it has begun already."""
    if watched.size and key.begun is None and not watching.are_unchanged(key, watched):
        raise SlowPath
    return 0


cdef object _exec(Key key, const Bulk *args, int count):
    """`_EXEC key watched commands`: see `eraft.shardkv.transactions`."""
    _check_watched(key, &args[2])
    return _execute_all(key, &args[3], EXEC)


register(b"_EXEC", 4, 4, _exec)


cdef object _exec_value(Key key, const Bulk *args, int count):
    """`_EXEC_VALUE key watched commands`. Every replica makes the reply, in order to weigh it."""
    cdef bint answers = key.answers
    _check_watched(key, &args[2])
    key.answers = True
    try:
        return _execute_all(key, &args[3], EXEC_VALUE)
    finally:
        key.answers = answers


register(b"_EXEC_VALUE", 4, 4, _exec_value)


cdef object _batch(Key key, const Bulk *args, int count):
    """`_BATCH tag id replies commands`: see `eraft.shardkv.batches`.

    A repeated batch takes the slow path, as does the first batch of a node.
    """
    cdef Bulk node = Bulk(args[2].data, NODE_BYTES)
    cdef Py_ssize_t reply_bytes = key.reply_bytes
    cdef bint answers = key.answers
    cdef bytes row_key, sequence, cached
    cdef uint32_t digest
    if args[2].size != NODE_BYTES + SEQUENCE_BYTES:
        raise SlowPath
    # The id is the front's node and a sequence number. That node's row has the number of its last
    # batch, followed by the replies to that batch.
    row_key = _named_key(key, BATCHES, &node)
    sequence = args[2].data[NODE_BYTES:args[2].size]
    row = key._unwritten.get(row_key) or key._rows.get(row_key)
    # The row begins with the number, so this finds a batch that is no newer than the last one.
    if row is None or row >= sequence:
        raise SlowPath
    # If the batch brings its replies, they need not be made again.
    key.answers = args[3].size == 0
    key.reply_bytes = _batch_reply_bytes
    key.tag = args[1].data[:args[1].size]
    try:
        replies = _execute_all(key, &args[4], BATCH)
    finally:
        key.answers = answers
        key.reply_bytes = reply_bytes
        key.tag = b""
    cached = args[3].data[:args[3].size] if args[3].size else encode_cached(replies)
    # The digest covers the sequence number, but not the cached replies.
    digest = digest_row(key._digest, row_key, sequence)
    key._change(row_key, sequence + cached)
    key._digest = digest
    return cached


register(b"_BATCH", 5, 5, _batch)
