"""Compiled handlers of streams, as `collection_handlers` has them for the other types."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport INT32_MAX, INT64_MAX, UINT64_MAX, int64_t, uint64_t
from libc.string cimport memchr, memcpy

from eraft._core.kv.cursor_view cimport run_declared
from eraft._core.kv.handler_table cimport MAX_ARGS, is_word, read_integer, register
from eraft._core.kv.key_cursor cimport STREAM, Key
from eraft._core.kv.row_codec cimport (
    Bulk, array_bytes, bulk_of, read_big_endian, text_of, write_big_endian,
)
from eraft._core.kv.tree cimport Tree
from eraft._core.wire.resp_h cimport (
    ERAFT_LINE_BYTES, eraft_read_length, eraft_write_bulk, eraft_write_length, eraft_write_number,
)

from eraft import features, limits
from eraft._core.kv.key_cursor import SlowPath
from eraft._core.wire.reply import NO_ARRAY, NamedPairs

cdef enum:
    ID_BYTES = 16
    STREAM_STATE = 40
    ADDED_AT = 32
    # So few entries fit any reply and any memory budget.
    DELIVERED = 8
    GROUP_BYTES = 24
    PENDING_BYTES = 16
    TIME_BYTES = 8

cdef Bulk _entries = Bulk(b"x", 1)
cdef uint64_t MAX_READ = 1ULL << 62  # a group's count of entries that is known, and cannot overflow
cdef uint64_t UNKNOWN = UINT64_MAX  # see `eraft.shardkv.types.stream_groups`
cdef uint64_t SEEN_STEP_MS = limits.CONSUMER_SEEN_MS
cdef object _redis_7_4 = features.REDIS_7_4, _streams_7_4 = features.STREAMS_7_4


cdef bytes _array(const Bulk *args, int count):
    """Return arguments as an array of RESP."""
    cdef bytes array = PyBytes_FromStringAndSize(NULL, <Py_ssize_t>array_bytes(args, count))
    cdef unsigned char *pos
    cdef int i
    pos = eraft_write_length(<unsigned char *>PyBytes_AS_STRING(array), b"*", <size_t>count)
    for i in range(count):
        pos = eraft_write_bulk(pos, args[i].data, <size_t>args[i].size)
    return array


cdef bytes _id_text(uint64_t time_ms, uint64_t sequence):
    cdef unsigned char[2 * ERAFT_LINE_BYTES] line
    cdef unsigned char *end = eraft_write_number(line, b":", time_ms, False) - 2  # no line's end
    end = eraft_write_number(end, b"-", sequence, False) - 2
    return PyBytes_FromStringAndSize(<const char *>line + 1, end - line - 1)


cdef inline bint _is_approximate(const Bulk *args) noexcept:
    cdef bint by_length = is_word(&args[0], b"MAXLEN") or is_word(&args[0], b"maxlen")
    return by_length and is_word(&args[1], b"~")


cdef int64_t _trim(Key key, Tree tree, int64_t wanted, bytes last) except -1:
    """Apply `MAXLEN ~` with a positive length, and return how many entries go.

    `last` is the last entry, if the caller has it.
    """
    cdef int64_t first, excess, block = limits.TRIM_SLACK
    cdef uint64_t added
    if <int64_t>tree.count() <= wanted:
        return 0
    if key._rows.protocol >= _redis_7_4:
        last = tree.items(tree.count() - 1, 1)[0][1] if last is None else last
        block = min(max(<int64_t>limits.TRIM_SLACK_BYTES // max(len(last), 1), 1), block)
    if <int64_t>tree.count() - wanted < block:  # the items of groups count too, but need no search
        return 0
    first = <int64_t>tree.rank_below(&_entries)
    excess = <int64_t>tree.count() - first - wanted
    if excess < block:
        return 0
    added = _number(tree.state, ADDED_AT) if len(tree.state) == STREAM_STATE else 0
    if not <uint64_t>wanted <= added < MAX_READ:
        raise SlowPath
    excess -= (<int64_t>added - wanted) % block
    tree.remove_ranks(first, excess)
    return excess


cdef object _xadd(Key key, const Bulk *args, int count):
    """Handle only the id `*`, perhaps behind a `MAXLEN ~`."""
    cdef Tree tree = key.open(STREAM)
    cdef unsigned char[STREAM_STATE] state
    cdef unsigned char[1 + ID_BYTES] stored
    cdef Bulk name = Bulk(&stored[0], 1 + ID_BYTES), value
    cdef bytes old = tree.state or bytes(STREAM_STATE), fields
    cdef uint64_t time_ms, sequence
    cdef int id_at = 5 if count > 5 and _is_approximate(args + 2) else 2
    cdef int64_t wanted = read_integer(&args[4]) if id_at > 2 else INT64_MAX, trimmed
    if (
        not is_word(&args[id_at], b"*") or count - id_at < 3 or (count - id_at) % 2 == 0
        or PyBytes_GET_SIZE(old) != STREAM_STATE or wanted <= 0
    ):
        return run_declared(key, args, count)
    memcpy(state, PyBytes_AS_STRING(old), STREAM_STATE)
    time_ms, sequence = read_big_endian(state, 8), read_big_endian(state + 8, 8)
    if sequence == UINT64_MAX:
        raise SlowPath
    time_ms, sequence = max(key.clock_ms, time_ms), 0 if key.clock_ms > time_ms else sequence + 1
    write_big_endian(state, time_ms, 8)
    write_big_endian(state + 8, sequence, 8)
    write_big_endian(state + ADDED_AT, read_big_endian(state + ADDED_AT, 8) + 1, 8)
    stored[0] = b"x"
    memcpy(stored + 1, state, ID_BYTES)
    fields = _array(args + id_at + 1, count - id_at - 1)
    if PyBytes_GET_SIZE(fields) > limits.STREAM_ENTRY_BYTES:
        raise SlowPath
    value = bulk_of(fields)
    tree.change(&name, &value)
    tree.state = PyBytes_FromStringAndSize(<const char *>state, STREAM_STATE)
    trimmed = _trim(key, tree, wanted, fields)
    key.store(tree, STREAM, b"xadd")
    if trimmed:
        key.notify(b"xtrim")
    return _id_text(time_ms, sequence) if key.answers else None

register(b"XADD", 5, MAX_ARGS, _xadd)


cdef object _xtrim(Key key, const Bulk *args, int count):
    """Handle only a `MAXLEN ~`."""
    cdef int64_t wanted = read_integer(&args[4]) if _is_approximate(args + 2) else 0, trimmed
    cdef Tree tree
    if wanted <= 0:
        return run_declared(key, args, count)
    tree = key.open(STREAM)
    trimmed = _trim(key, tree, wanted, None)
    key.store(tree, STREAM, b"xtrim")
    return trimmed

register(b"XTRIM", 5, 5, _xtrim)


cdef bytes _sized(const Bulk *name):
    if name.size > limits.CONSUMER_NAME_BYTES:
        raise SlowPath
    return _packed(<uint64_t>name.size, 1) + text_of(name)


cdef bytes _packed(uint64_t number, size_t size):
    cdef unsigned char[8] data
    write_big_endian(data, number, size)
    return (<const char *>data)[:size]


cdef inline uint64_t _number(bytes data, Py_ssize_t at) noexcept:
    return read_big_endian(<const unsigned char *>PyBytes_AS_STRING(data) + at, 8)


cdef inline bytes _get(Tree tree, bytes name):
    cdef Bulk given = bulk_of(name)
    return tree.lookup(&given)


cdef int _put(Tree tree, bytes name, bytes value) except -2:
    """Put an item, or remove it without a value; return by how much the tree has grown."""
    cdef Bulk given = bulk_of(name), stored
    if value is None:
        return tree.change(&given, NULL)
    stored = bulk_of(value)
    return tree.change(&given, &stored)


cdef list _fields(bytes array):
    """Return the arguments of `_array`."""
    cdef Bulk given = bulk_of(array)
    cdef const unsigned char *end = given.data + given.size
    cdef const unsigned char *pos = NULL
    cdef int64_t left = 0, size = 0
    cdef list fields = []
    if given.size:
        pos = eraft_read_length(given.data + 1, end, &left)
    while pos != NULL and pos < end:
        pos = eraft_read_length(pos + 1, end, &size)
        if pos == NULL or end - pos - 2 < size:
            raise SlowPath
        fields.append((<const char *>pos)[:size])
        pos += size + 2
    if len(fields) != left or not left:
        raise SlowPath
    return fields


cdef int64_t _count_of_new(const Bulk *args, int count) except -1:
    """Return the COUNT of `GROUP group consumer [COUNT n] [BLOCK ms] STREAMS key >`, or else 0."""
    cdef int64_t wanted = INT32_MAX
    cdef int i
    if not (
        count % 2 and is_word(&args[1], b"GROUP") and is_word(&args[count - 3], b"STREAMS")
        and is_word(&args[count - 1], b">")
    ):
        return 0
    for i in range(4, count - 3, 2):
        if is_word(&args[i], b"COUNT"):
            wanted = max(read_integer(&args[i + 1]), 0)
        elif not is_word(&args[i], b"BLOCK") or read_integer(&args[i + 1]) < 0:
            return 0
    return wanted


cdef bint has_new_entry(Key key, bytes group) except -1:
    """Return whether the present key has an entry that a consumer group has not read."""
    cdef Tree tree = key.open(STREAM)
    cdef bytes position = _position(tree, group)
    return position[:ID_BYTES] < tree.state[:ID_BYTES] and (
        _rank_behind(tree, position) < <int64_t>tree.count()
    )


cdef bytes _position(Tree tree, bytes group):
    """Return the last id of a consumer group that exists, and how many entries it has read."""
    cdef bytes position = _get(tree, b"g" + group)
    if position is None or len(position) != GROUP_BYTES or len(tree.state) != STREAM_STATE:
        raise SlowPath
    return position


cdef int64_t _rank_behind(Tree tree, bytes position) except -1:
    cdef bytes name = b"x" + position[:ID_BYTES] + b"\0"
    cdef Bulk behind = bulk_of(name)
    return <int64_t>tree.rank_below(&behind)


cdef uint64_t _read_after(
    Tree tree, bytes position, int64_t rank, int64_t count, bytes last_id
) except? 0:
    """Return a group's count after the entries from a rank to an id, with no gap among them."""
    cdef uint64_t read = _number(position, ID_BYTES), added = _number(tree.state, ADDED_AT)
    cdef uint64_t left = tree.count() - <uint64_t>rank
    if not left <= added < MAX_READ:
        raise SlowPath
    if rank == <int64_t>tree.rank_below(&_entries):
        return added - left + count
    if read != UNKNOWN and tree.state[ID_BYTES:2 * ID_BYTES] != position[:ID_BYTES]:
        return read + count
    return added if last_id == tree.state[:ID_BYTES] else UNKNOWN


cdef bint _was_just_seen(Key key, bytes consumer) noexcept:
    """Return whether a consumer with this value, if any, needs no new time for getting nothing."""
    return consumer is not None and len(consumer) >= TIME_BYTES and (
        key.clock_ms - _number(consumer, 0) < SEEN_STEP_MS
    )


cdef object _xreadgroup(Key key, const Bulk *args, int count):
    """Handle only a few new entries of one stream or none, with no gap among them."""
    cdef int64_t wanted = _count_of_new(args, count), rank
    cdef bint is_as_in_7_4 = key._rows.protocol >= _streams_7_4
    cdef uint64_t read
    cdef bytes group, consumer, position, entry_id, name, value, now
    cdef list items = [], entries = []
    cdef Tree tree
    key.move(&args[count - 2])
    if not (wanted and key.owned) or key.tag is None or key.reply_bytes < 0:
        return run_declared(key, args, count)
    group, consumer, tree = _sized(&args[2]), _sized(&args[3]), key.open(STREAM)
    position = _position(tree, group[1:])
    rank = _rank_behind(tree, position)
    wanted = min(wanted, <int64_t>tree.count() - rank)
    read = _number(position, ID_BYTES)
    if not wanted and is_as_in_7_4:
        if not _was_just_seen(key, _get(tree, b"c" + group + consumer[1:])):
            return run_declared(key, args, count)
        key.write_pages()
        return NO_ARRAY
    if (
        not 0 < wanted <= DELIVERED or (read >= MAX_READ and not (is_as_in_7_4 and read == UNKNOWN))
        or tree.state[ID_BYTES:2 * ID_BYTES] > position[:ID_BYTES]
    ):
        return run_declared(key, args, count)
    while len(items) < wanted:
        items += tree.items(rank + len(items), wanted - len(items))
    entry_id, now = items[wanted - 1][0][1:], _packed(key.clock_ms, 8)
    read = _read_after(tree, position, rank, wanted, entry_id) if is_as_in_7_4 else read + wanted
    _put(tree, b"g" + group[1:], entry_id + _packed(read, 8))
    for name, value in items:
        entry_id = name[1:]
        if len(entry_id) != ID_BYTES:
            raise SlowPath
        _put(tree, b"o" + group + consumer + entry_id, b"")
        if not _put(tree, b"p" + group + entry_id, now + _packed(1, 8) + consumer[1:]):
            raise SlowPath
        value = key.returned(value)
        entries.append([_id_text(_number(entry_id, 0), _number(entry_id, 8)), _fields(value)])
    if _put(tree, b"c" + group + consumer[1:], now) and key._notifier is not None:
        raise SlowPath
    key.store(tree, STREAM, None)
    return NamedPairs([(text_of(&args[count - 2])[len(key.tag):], entries)])

register(b"XREADGROUP", 7, 11, _xreadgroup, keyed=False)


cdef bytes _stored_id(const Bulk *text):
    """Return an id that has both of its parts."""
    cdef const unsigned char *dash = <const unsigned char *>memchr(text.data, b"-", text.size)
    cdef Bulk time_ms, sequence
    if dash == NULL:
        raise SlowPath
    time_ms = Bulk(text.data, dash - text.data)
    sequence = Bulk(dash + 1, text.size - time_ms.size - 1)
    if read_integer(&sequence) < 0:
        raise SlowPath
    return _packed(read_integer(&time_ms), 8) + _packed(read_integer(&sequence), 8)


cdef object _xack(Key key, const Bulk *args, int count):
    cdef Tree tree = key.open(STREAM)
    cdef bytes group = _sized(&args[2]), entry_id, pending
    cdef Bulk consumer
    cdef int i, removed = 0
    for i in range(3, count):
        entry_id = _stored_id(&args[i])
        pending = _get(tree, b"p" + group + entry_id)
        if pending is not None:
            if len(pending) < PENDING_BYTES:
                raise SlowPath
            consumer = bulk_of(pending)
            consumer = Bulk(consumer.data + PENDING_BYTES, consumer.size - PENDING_BYTES)
            _put(tree, b"o" + group + _sized(&consumer) + entry_id, None)
            _put(tree, b"p" + group + entry_id, None)
            removed += 1
    key.store(tree, STREAM, None)
    return removed

register(b"XACK", 4, MAX_ARGS, _xack)
