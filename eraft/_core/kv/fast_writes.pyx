"""Compiled handlers of fast-path commands, each registered below its function.

A handler does what the command's declared function does, in the same order, because the digest
covers all changes. Whatever is rare it leaves to that function, before it changes anything.
"""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_GET_SIZE
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.mem cimport PyMem_Malloc
from libc.stdint cimport INT64_MAX, int64_t, uint32_t, uint64_t
from libc.string cimport memcmp, memcpy, memset

from eraft._core.wire.checksum_h cimport eraft_checksum_init, eraft_crc32
from eraft._core.wire.reply cimport encode
from eraft._core.wire.reply_codec cimport encode as encode_kept
from eraft._core.wire.resp_h cimport ERAFT_LINE_BYTES, eraft_write_number
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.row_codec cimport Bulk, digest_row
from eraft._core.kv.row_codec_h cimport ERAFT_KEY_HEADER_BYTES

from eraft import limits
from eraft._core.wire.reply import OK
from eraft._core.kv.key_cursor import SlowPath

cdef extern from * nogil:
    uint64_t __builtin_bswap64(uint64_t number)

cdef enum:
    CHAIN_BITS = 10
    CHAINS = 1 << CHAIN_BITS
    BUCKET_BYTES = 2
    PREFIX_BYTES = 5  # generation and kind
    WORD_BYTES = 8
    BATCHES = 16  # `eraft.storage.rows.BATCHES`
    NODE_BYTES = 8
    SEQUENCE_BYTES = 16
    ZERO = 48
    # As clients may write them: longer TTLs could lead to expiry times beyond 63 bits.
    TIME_DIGITS = 10
    EXPIRY_DIGITS = 19
    INTEGER_DIGITS = 18

eraft_checksum_init()

cdef uint64_t CLOCK_LIMIT_MS = 1ULL << 62
cdef Py_ssize_t _large_row = limits.CACHED_ROW_BYTES
cdef Py_ssize_t _turn_bytes = limits.APPLY_WORK_BYTES
cdef object _ok = OK
cdef Py_ssize_t _batch_reply_bytes = limits.RELAY_RESERVED_BYTES
cdef Py_ssize_t _token_size = limits.TOKEN_BYTES
cdef const char *_token_kinds = b"\x08\x09"  # `eraft.storage.rows.TOKENS`


# The table of handlers

cdef const Command *_chains[CHAINS]
cdef dict _names = {}  # keeps the bytes that the table points to
NAMES = _names.keys()


cdef inline uint64_t _head(const unsigned char *name, Py_ssize_t size) noexcept:
    """Return the first 8 bytes of a name as one number. 8 bytes must be readable at `name`."""
    cdef uint64_t head
    memcpy(&head, name, WORD_BYTES)
    return head if size >= WORD_BYTES else head & ((1ULL << 8 * size) - 1)


cdef inline const Command **_chain(uint64_t head) noexcept:
    return &_chains[head * 0x9E3779B97F4A7C15ULL >> 64 - CHAIN_BITS]


cdef inline const Command *_named(const unsigned char *name, Py_ssize_t size) noexcept:
    cdef uint64_t head = _head(name, size)
    cdef const Command *command = _chain(head)[0]
    while command != NULL and not (
        command.head == head and command.name.size == size
        and (size <= WORD_BYTES or memcmp(command.name.data, name, <size_t>size) == 0)
    ):
        command = command.next
    return command


cdef const Command *find_command(const Bulk *args, int count) noexcept:
    """Return the command that has a handler for these arguments, NULL if there is none.

    The arguments are those of `read_args`: the second one puts 8 more bytes behind the name.
    """
    cdef const Command *command = _named(args[0].data, args[0].size)
    return command if command != NULL and command.min_args <= count <= command.max_args else NULL


cdef int register(
    bytes name, int min_args, int max_args, Handler function, bint keyed=True
) except -1:
    """Add a handler, with the numbers of arguments that it takes, the name included."""
    cdef bytes padded = name + bytes(WORD_BYTES)
    cdef Command *command
    if name in _names:
        raise ValueError(f"{name} has a handler already")
    command = <Command *>PyMem_Malloc(sizeof(Command))
    if command == NULL:
        raise MemoryError
    _names[name] = padded
    command.name.data, command.name.size = padded, len(name)
    command.head = _head(padded, len(name))
    command.min_args, command.max_args = min_args, max_args
    command.function, command.keyed = function, keyed
    command.next = _chain(command.head)[0]
    _chain(command.head)[0] = command
    return 0


def alias(bytes name not None, bytes original not None):
    """Give a command the handler of another one."""
    cdef const Command *command = _named(_names[original], len(original))
    register(name, command.min_args, command.max_args, command.function, command.keyed)


# Reading arguments

cdef inline uint64_t _word(const unsigned char *text, Py_ssize_t size) noexcept:
    """Return a word of up to 8 letters as one number, 0 for a longer one."""
    cdef uint64_t word = 0
    if size <= WORD_BYTES:
        memcpy(&word, text, <size_t>size)
    return word


cdef inline uint64_t _option(const Bulk *text) noexcept:
    """Return a word as `_word` does, in upper case."""
    return _word(text.data, text.size) & 0xDFDFDFDFDFDFDFDFULL


cdef uint64_t _positive(const Bulk *text, Py_ssize_t digits) except 0:
    """Return a positive number of at most so many digits, up to 2**63-1."""
    cdef uint64_t number = 0
    cdef Py_ssize_t i
    if not 0 < text.size <= digits or text.data[0] == ZERO:
        raise SlowPath
    for i in range(text.size):
        if not ZERO <= text.data[i] <= ZERO + 9:
            raise SlowPath
        number = number * 10 + (text.data[i] - ZERO)
    if number > <uint64_t>INT64_MAX:
        raise SlowPath
    return number


cdef int64_t read_integer(const Bulk *text) except? -1:
    """Return an integer of at most 18 digits."""
    cdef Bulk digits = text[0]
    cdef bint negative = text.size > 1 and text.data[0] == b"-"
    if text.size == 1 and text.data[0] == ZERO:
        return 0
    if negative:
        digits.data += 1
        digits.size -= 1
    cdef int64_t number = <int64_t>_positive(&digits, INTEGER_DIGITS)
    return -number if negative else number


cdef uint64_t _expiry(Key key, const Bulk *text, uint64_t scale) except 0:
    """Return the time at which a TTL ends."""
    if key.clock_ms > CLOCK_LIMIT_MS:
        raise SlowPath
    return key.clock_ms + _positive(text, TIME_DIGITS) * scale

cdef struct Options:
    uint64_t condition
    uint64_t time
    uint64_t expiry_ms
    bint get

cdef uint64_t NX = _word(b"NX", 2)
cdef uint64_t XX = _word(b"XX", 2)
cdef uint64_t GET = _word(b"GET", 3)
cdef uint64_t EX = _word(b"EX", 2)
cdef uint64_t PX = _word(b"PX", 2)
cdef uint64_t KEEPTTL = _word(b"KEEPTTL", 7)
cdef uint64_t PERSIST = _word(b"PERSIST", 7)


cdef int _read_options(Key key, const Bulk *args, int count, int i, Options *found) except -1:
    """Read the options of SET or GETEX, which begin at argument i."""
    cdef uint64_t word
    memset(found, 0, sizeof(Options))
    while i < count:
        word = _option(&args[i])
        if (word == NX or word == XX) and found.condition == 0:
            found.condition = word
        elif word == GET:
            found.get = True
        elif (word == KEEPTTL or word == PERSIST) and found.time == 0:
            found.time = word
        elif (word == EX or word == PX) and found.time == 0 and i + 1 < count:
            i += 1
            found.time = word
            found.expiry_ms = _expiry(key, &args[i], 1000 if word == EX else 1)
        else:
            raise SlowPath
        i += 1
    return 0


# Handlers. `key` is at the key of the command's first argument.

cdef object _set(Key key, const Bulk *args, int count):
    cdef Options options
    cdef object old = None
    cdef bint exists
    if count == 3:
        key.set(&args[2], 0)  # an old expiry index entry may stay
        key.notify(b"set")
        return _ok
    _read_options(key, args, count, 3, &options)
    if options.time == PERSIST:
        raise SlowPath
    exists = key.find()
    if exists and options.get:
        old = key.reply()
    if options.condition == (NX if exists else XX):
        return old
    key.set(&args[2], key.expiry_ms if options.time == KEEPTTL else options.expiry_ms)
    key.notify(b"set")
    if options.expiry_ms:
        key.notify(b"expire")
    return old if options.get else _ok

register(b"SET", 3, MAX_ARGS, _set)


cdef object _get(Key key, const Bulk *args, int count):
    if not key.answers:
        return None
    key.prefetch_row()
    return key.reply() if key.find() else None

register(b"GET", 2, 2, _get)


cdef object _exists(Key key, const Bulk *args, int count):
    return 1 if key.find() else 0

register(b"EXISTS", 2, 2, _exists)
register(b"TOUCH", 2, 2, _exists)


cdef object _pttl(Key key, const Bulk *args, int count):
    if not key.find():
        return -2
    return <int64_t>(key.expiry_ms - key.clock_ms) if key.expiry_ms else -1

register(b"PTTL", 2, 2, _pttl)


cdef object _ttl(Key key, const Bulk *args, int count):
    cdef int64_t left_ms = _pttl(key, args, count)
    return left_ms if left_ms < 0 else (left_ms + 500) // 1000

register(b"TTL", 2, 2, _ttl)


cdef object _setex(Key key, const Bulk *args, int count):
    cdef uint64_t expiry_ms = _expiry(key, &args[2], 1000)
    key.find()
    key.set(&args[3], expiry_ms)
    key.notify(b"set")
    key.notify(b"expire")
    return _ok

register(b"SETEX", 4, 4, _setex)


cdef object _psetex(Key key, const Bulk *args, int count):
    cdef uint64_t expiry_ms = _expiry(key, &args[2], 1)
    key.find()
    key.set(&args[3], expiry_ms)
    key.notify(b"set")
    key.notify(b"expire")
    return _ok

register(b"PSETEX", 4, 4, _psetex)


cdef object _setnx(Key key, const Bulk *args, int count):
    if key.find():
        return 0
    key.set(&args[2], 0)
    key.notify(b"set")
    return 1

register(b"SETNX", 3, 3, _setnx)


cdef object _getset(Key key, const Bulk *args, int count):
    cdef object old = key.reply() if key.find() else None
    key.set(&args[2], 0)
    key.notify(b"set")
    return old

register(b"GETSET", 3, 3, _getset)


cdef object _getdel(Key key, const Bulk *args, int count):
    cdef object old
    if not key.find():
        return None
    old = key.reply()
    key.delete()
    key.notify(b"del")
    return old

register(b"GETDEL", 2, 2, _getdel)


cdef object _getex(Key key, const Bulk *args, int count):
    cdef Options options
    cdef object value
    _read_options(key, args, count, 2, &options)
    if options.condition or options.get or options.time == KEEPTTL:
        raise SlowPath
    if not key.find():
        return None
    value = key.reply()
    if options.expiry_ms or (options.time == PERSIST and key.expiry_ms):
        key.set(&key.value, options.expiry_ms)
        key.notify(b"expire" if options.expiry_ms else b"persist")
    return value

register(b"GETEX", 2, 4, _getex)


cdef object _append(Key key, const Bulk *args, int count):
    cdef bytes value
    cdef Bulk whole = args[2]
    if key.find():
        if args[2].size > _large_row:
            raise SlowPath
        key.read()
        value = PyBytes_FromStringAndSize(NULL, key.value.size + args[2].size)
        whole.data, whole.size = <const unsigned char *>PyBytes_AS_STRING(value), len(value)
        memcpy(PyBytes_AS_STRING(value), key.value.data, <size_t>key.value.size)
        memcpy(PyBytes_AS_STRING(value) + key.value.size, args[2].data, <size_t>args[2].size)
    key.set(&whole, key.expiry_ms)
    key.notify(b"append")
    return whole.size

register(b"APPEND", 3, 3, _append)


cdef object _add(Key key, int64_t amount):
    cdef unsigned char[ERAFT_LINE_BYTES] line
    cdef int64_t number = amount
    cdef Bulk text
    if key.find():
        key.read()
        number += read_integer(&key.value)
    text.data = line + 1  # behind the mark, and without the line's end
    text.size = eraft_write_number(line, b":", <uint64_t>abs(number), number < 0) - line - 3
    key.set(&text, key.expiry_ms)
    key.notify(b"incrby")
    return number


cdef object _incr(Key key, const Bulk *args, int count):
    return _add(key, 1)

register(b"INCR", 2, 2, _incr)


cdef object _decr(Key key, const Bulk *args, int count):
    return _add(key, -1)

register(b"DECR", 2, 2, _decr)


cdef object _incrby(Key key, const Bulk *args, int count):
    return _add(key, read_integer(&args[2]))

register(b"INCRBY", 3, 3, _incrby)


cdef object _decrby(Key key, const Bulk *args, int count):
    return _add(key, -read_integer(&args[2]))

register(b"DECRBY", 3, 3, _decrby)


cdef object _delete(Key key, const Bulk *args, int count):
    cdef int i, found = 0
    if count > 2 and key.index.cursor is not None:
        raise SlowPath  # or it could be too late, after the first deletion
    for i in range(1, count):
        if i > 1:
            key.move(&args[i])
        if key.find():
            key.delete()
            key.notify(b"del")
            found += 1
    return found

register(b"DEL", 2, MAX_ARGS, _delete)
alias(b"UNLINK", b"DEL")


cdef object _mset(Key key, const Bulk *args, int count):
    cdef int i
    if count % 2 == 0:
        raise SlowPath
    for i in range(1, count, 2):
        key.move(&args[i])
        key.set(&args[i + 1], 0)
        key.notify(b"set")
    return _ok

register(b"MSET", 3, MAX_ARGS, _mset)


cdef object _msetnx(Key key, const Bulk *args, int count):
    cdef int i
    if count % 2 == 0:
        raise SlowPath
    for i in range(1, count, 2):
        key.move(&args[i])
        if key.find():
            return 0
    _mset(key, args, count)
    return 1

register(b"MSETNX", 3, MAX_ARGS, _msetnx)


cdef object _expire_at(Key key, uint64_t expiry_ms):
    if not key.find():
        return 0
    key.read_row()
    key.set_expiry(expiry_ms)
    key.notify(b"expire" if expiry_ms else b"persist")
    return 1


cdef object _expire(Key key, const Bulk *args, int count):
    return _expire_at(key, _expiry(key, &args[2], 1000))

register(b"EXPIRE", 3, 3, _expire)


cdef object _pexpire(Key key, const Bulk *args, int count):
    return _expire_at(key, _expiry(key, &args[2], 1))

register(b"PEXPIRE", 3, 3, _pexpire)


cdef object _persist(Key key, const Bulk *args, int count):
    return _expire_at(key, 0) if key.find() and key.expiry_ms else 0

register(b"PERSIST", 2, 2, _persist)


cdef object _put(Key key, const Bulk *args, int count):
    """`_PUT key expiry_ms value` copies a key of another group."""
    key.set(&args[3], _positive(&args[2], EXPIRY_DIGITS))
    return _ok

register(b"_PUT", 4, 4, _put)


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


cdef object _expire_due(Key key, const Bulk *args, int count):
    """`_EXPIRE bucket row_key expiry_ms` deletes an index entry, and its key if due."""
    cdef uint64_t due_ms = _positive(&args[3], EXPIRY_DIGITS)
    if args[2].size < ERAFT_KEY_HEADER_BYTES:
        raise SlowPath
    key.move_to_row(&args[2])
    if not key.owned or due_ms > key.clock_ms:
        return 0
    key.look()
    key.unindex_due(due_ms)
    if key.expiry_ms == 0 or key.expiry_ms > key.clock_ms:
        return 0
    key.delete()
    key.notify(b"expired")
    return 1

register(b"_EXPIRE", 4, 4, _expire_due, keyed=False)


cdef bint _bit(bytearray bits, uint32_t hashed, bint mark) except -1:
    """Return whether the bit of a hash is set; with `mark`, set it."""
    cdef unsigned char *positions = <unsigned char *>PyByteArray_AS_STRING(bits)
    cdef uint64_t bit = hashed % (8 * <uint64_t>PyByteArray_GET_SIZE(bits))
    cdef unsigned char mask = <unsigned char>(1 << (bit & 7))
    cdef bint known = positions[bit >> 3] & mask != 0
    if mark:
        positions[bit >> 3] |= mask
    return known


cdef object _execute_within(Key key, const Bulk *command):
    """Execute the command in an argument; one whose reply has a value is left to Python."""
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
    key.answers, key.reply_bytes = True, -1
    try:
        return found.function(key, args, count)
    finally:
        key.answers, key.reply_bytes = answers, reply_bytes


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
    cdef int newest = period % 2, pos
    cdef bytes row_key
    cdef uint32_t hashed
    cdef object reply
    if args[4].size or args[2].size > _token_size or rows.token_period != period:
        raise SlowPath
    row_key = _named_key(key, _token_kinds[newest], &args[2])
    hashed = eraft_crc32(
        0, <const unsigned char *>PyBytes_AS_STRING(row_key) + PREFIX_BYTES,
        <size_t>(BUCKET_BYTES + args[2].size),
    )
    for pos in range(2):
        if _bit(rows.token_filters[pos], hashed, False) and (
            rows.get(_named_key(key, _token_kinds[pos], &args[2])) is not None
        ):
            raise SlowPath
    reply = _execute_within(key, &args[5])
    key._change(row_key, _token_row(expiry_ms, &args[3], encode([reply], 0, 1, 3)))
    _bit(rows.token_filters[newest], hashed, True)
    return reply

register(b"_ONCE", 6, 6, _once)


cdef list _execute_all(Key key, const Bulk *commands, bint is_batch):
    """Execute the commands in an argument, and return their replies if somebody wants them.

    Python goes on behind the last command that was executed here.
    """
    cdef Bulk[MAX_ARGS] inner
    cdef int inner_count = 0
    cdef const unsigned char *end = commands.data + commands.size
    cdef const unsigned char *pos = commands.data
    cdef const unsigned char *next_pos
    cdef const Command *found
    cdef list replies = None
    cdef Py_ssize_t offset
    cdef object reply
    if key.begun is not None:
        offset, replies, key.begun = key.begun
        pos += offset
    if replies is None and key.answers:
        replies = []
    try:
        while pos < end:
            next_pos = read_args(pos, end, inner, &inner_count)
            found = find_command(inner, inner_count) if next_pos != NULL else NULL
            if found == NULL or not (
                inner[0].data[0] != b"_" or found.function == _publish
                or (is_batch and found.function == _exec)
            ):
                raise SlowPath
            key.move(&inner[1])
            if not key.owned or key.work_bytes > _turn_bytes:  # only Python can pause
                raise SlowPath
            reply = found.function(key, inner, inner_count)
            if replies is not None:
                replies.append(reply)
            pos = next_pos
    except SlowPath:
        if pos > commands.data or key.begun is not None:
            key.begun = pos - commands.data, replies, key.begun
        raise
    return replies


cdef object _exec(Key key, const Bulk *args, int count):
    """`_EXEC key watched commands` without watched keys: see `eraft.shardkv.transactions`."""
    if args[2].size:
        raise SlowPath
    return _execute_all(key, &args[3], is_batch=False)


register(b"_EXEC", 4, 4, _exec)


cdef object _batch(Key key, const Bulk *args, int count):
    """`_BATCH tag id replies commands` that is new, but no node's first: see `shardkv.batches`."""
    cdef Bulk node = Bulk(args[2].data, NODE_BYTES)
    cdef Py_ssize_t reply_bytes = key.reply_bytes
    cdef bint answers = key.answers
    cdef bytes row_key, sequence, kept
    cdef uint32_t digest
    if args[2].size != NODE_BYTES + SEQUENCE_BYTES:
        raise SlowPath
    row_key, sequence = _named_key(key, BATCHES, &node), args[2].data[NODE_BYTES:args[2].size]
    row = key._unwritten.get(row_key) or key._rows.get(row_key)
    if row is None or row >= sequence:
        raise SlowPath
    key.answers, key.reply_bytes = args[3].size == 0, _batch_reply_bytes
    key.tag = args[1].data[:args[1].size]
    try:
        replies = _execute_all(key, &args[4], is_batch=True)
    finally:
        key.answers, key.reply_bytes, key.tag = answers, reply_bytes, b""
    kept = args[3].data[:args[3].size] if args[3].size else encode_kept(replies)
    digest = digest_row(key._digest, row_key, sequence)
    key._change(row_key, sequence + kept)
    key._digest = digest
    return kept


register(b"_BATCH", 5, 5, _batch)
