"""Compiled handlers of streams: XADD, XTRIM, XREADGROUP and XACK, as job queues send them.

Each registers itself in `handler_table`, which has the rules for handlers and names their callers.
Other forms of these commands go to `run_declared`.

One `tree` holds a whole stream. The first byte of an item's name is its section: `c` for consumers,
`g` for groups, `o` and `p` for pending entries, and `x` for entries. `eraft.shardkv.types.streams`
has the format. In this file, a group is a consumer group.

A tree keeps its changes to itself until `Key.store`. So a handler may still raise `SlowPath` after
it has changed the tree.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport INT32_MAX, INT64_MAX, UINT64_MAX, int64_t, uint64_t
from libc.string cimport memchr, memcmp, memcpy

# `limits.NAME` is a C variable if constants.pxd declares it. Other names come from `eraft.limits`.
cimport eraft._core.constants as limits
from eraft._core.kv.cursor_view cimport run_declared
from eraft._core.kv.handler_table cimport MAX_ARGS, is_word, read_integer, register
from eraft._core.kv.key_cursor cimport STREAM, Key
from eraft._core.kv.row_codec cimport (
    Bulk, array_bytes, bulk_of, read_big_endian, write_big_endian,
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
    # The size of a stream's state: its last id, its highest deleted id, and the entries ever added.
    STREAM_STATE = 40
    DELETED_AT = 16
    ADDED_AT = 32
    # The max entries of one XREADGROUP here. They fit any reply and any memory budget.
    DELIVERED = 8
    # The size of a group's value: its last delivered id, and its count of entries read.
    GROUP_BYTES = 24
    # The size of a pending entry's time and count of deliveries, which its consumer's name follows.
    PENDING_BYTES = 16
    TIME_BYTES = 8
    # A section, a group and a consumer with a byte for the size of each, and an id.
    TEXT_BYTES = 1 + 2 * 256 + ID_BYTES

cdef struct Text:
    # A buffer in which the name or the value of an item is built; `bulk` is its used part.
    Bulk bulk
    unsigned char[TEXT_BYTES] data

cdef Bulk _entries = Bulk(b"x", 1)
cdef Bulk _nothing = Bulk(b"", 0)
cdef unsigned char _name_bytes = limits.CONSUMER_NAME_BYTES
cdef uint64_t MAX_READ = 1ULL << 62  # counts of entries below this are valid, and cannot overflow
cdef uint64_t UNKNOWN = UINT64_MAX  # see `eraft.shardkv.types.stream_groups`
cdef uint64_t SEEN_STEP_MS = limits.CONSUMER_SEEN_MS
cdef int _redis_7_4 = features.REDIS_7_4
cdef int _streams_7_4 = features.STREAMS_7_4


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
    # Each number is written as a line of RESP, whose first byte is given. The "-" overwrites the
    # end of the first line, and the result leaves out the ":".
    cdef unsigned char *end = eraft_write_number(line, b":", time_ms, False) - 2
    end = eraft_write_number(end, b"-", sequence, False) - 2
    return PyBytes_FromStringAndSize(<const char *>line + 1, end - line - 1)


cdef inline bint _is_approximate(const Bulk *args) noexcept:
    cdef bint by_length = is_word(&args[0], b"MAXLEN") or is_word(&args[0], b"maxlen")
    return by_length and is_word(&args[1], b"~")


cdef int64_t _trim(Key key, Tree tree, int64_t wanted, bytes last) except -1:
    """Apply `MAXLEN ~` with a positive length, and return how many entries go.

    Entries go in blocks, whose length depends on the size of the stream's last entry. `last` is the
    value of that entry, or None to look it up. A `wanted` of INT64_MAX means no limit.
    """
    cdef int64_t first, excess
    cdef int64_t block = limits.TRIM_SLACK
    cdef uint64_t added
    if wanted == INT64_MAX or <int64_t>tree.count() <= wanted:
        return 0
    if key._rows.protocol >= _redis_7_4:
        last = tree.items(tree.count() - 1, 1)[0][1] if last is None else last
        block = min(max(<int64_t>limits.TRIM_SLACK_BYTES // max(len(last), 1), 1), block)
    if <int64_t>tree.count() - wanted < block:  # an upper bound, which saves the search below
        return 0
    first = <int64_t>tree.rank_below(&_entries)
    excess = <int64_t>tree.count() - first - wanted
    if excess < block:
        return 0
    added = _number(tree.state, ADDED_AT) if len(tree.state) == STREAM_STATE else 0
    if not <uint64_t>wanted <= added < MAX_READ:
        raise SlowPath
    # Cut at the border of a block. Blocks count from the first entry that was ever added.
    excess -= (<int64_t>added - wanted) % block
    tree.remove_ranks(first, excess)
    return excess


cdef object _xadd(Key key, const Bulk *args, int count):
    """Handle only the id `*`, perhaps behind a `MAXLEN ~`."""
    cdef Tree tree = key.open(STREAM)
    cdef unsigned char[STREAM_STATE] state
    cdef unsigned char[1 + ID_BYTES] stored
    cdef Bulk name = Bulk(&stored[0], 1 + ID_BYTES)
    cdef Bulk value
    cdef bytes old = tree.state or bytes(STREAM_STATE)
    cdef bytes fields
    cdef uint64_t time_ms, sequence
    cdef int id_at = 5 if count > 5 and _is_approximate(args + 2) else 2
    cdef int64_t wanted = read_integer(&args[4]) if id_at > 2 else INT64_MAX
    cdef int64_t trimmed
    if (
        not is_word(&args[id_at], b"*") or count - id_at < 3 or (count - id_at) % 2 == 0
        or PyBytes_GET_SIZE(old) != STREAM_STATE or wanted <= 0
    ):
        return run_declared(key, args, count)
    memcpy(state, PyBytes_AS_STRING(old), STREAM_STATE)
    time_ms, sequence = read_big_endian(state, 8), read_big_endian(state + 8, 8)
    if sequence == UINT64_MAX:
        raise SlowPath
    sequence = 0 if key.clock_ms > time_ms else sequence + 1
    time_ms = max(key.clock_ms, time_ms)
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
    cdef int64_t wanted = read_integer(&args[4]) if _is_approximate(args + 2) else 0
    cdef int64_t trimmed
    cdef Tree tree
    if wanted <= 0:
        return run_declared(key, args, count)
    tree = key.open(STREAM)
    trimmed = _trim(key, tree, wanted, None)
    key.store(tree, STREAM, b"xtrim")
    return trimmed

register(b"XTRIM", 5, 5, _xtrim)


cdef inline const unsigned char *_at(bytes data, Py_ssize_t at) noexcept:
    return <const unsigned char *>PyBytes_AS_STRING(data) + at


cdef inline uint64_t _number(bytes data, Py_ssize_t at) noexcept:
    return read_big_endian(_at(data, at), 8)


cdef inline void _begin(Text *text, unsigned char section) noexcept:
    text.data[0] = section
    text.bulk = Bulk(&text.data[0], 1)


cdef inline const Bulk *_add(Text *text, const unsigned char *data, Py_ssize_t size) noexcept:
    memcpy(text.data + text.bulk.size, data, <size_t>size)
    text.bulk.size += size
    return &text.bulk


cdef const Bulk *_add_name(Text *text, const Bulk *name, bint sized) except NULL:
    """Append the name of a group or a consumer; with `sized`, put its length byte first."""
    cdef unsigned char size = <unsigned char>name.size
    if name.size > _name_bytes:
        raise SlowPath
    if sized:
        _add(text, &size, 1)
    return _add(text, name.data, name.size)


cdef const Bulk *_group_name(Text *text, const Bulk *group) except NULL:
    _begin(text, b"g")
    return _add_name(text, group, sized=False)


cdef const Bulk *_consumer_name(Text *text, const Bulk *group, const Bulk *consumer) except NULL:
    _begin(text, b"c")
    _add_name(text, group, sized=True)
    return _add_name(text, consumer, sized=False)


cdef const Bulk *_pending_name(
    Text *text, const Bulk *group, const Bulk *owner, const unsigned char *entry_id
) except NULL:
    """Return a pending entry's name: in section `o` with an `owner`, in section `p` with NULL."""
    _begin(text, c"p" if owner == NULL else c"o")
    _add_name(text, group, sized=True)
    if owner != NULL:
        _add_name(text, owner, sized=True)
    return _add(text, entry_id, ID_BYTES)


cdef list _fields(bytes array):
    """Decode the fields and values of an entry, which `_array` has encoded."""
    cdef Bulk given = bulk_of(array)
    cdef const unsigned char *end = given.data + given.size
    cdef const unsigned char *pos = NULL
    cdef int64_t left = 0
    cdef int64_t size = 0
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
    cdef Bulk name = bulk_of(group)
    cdef bytes position = _position(tree, &name)
    return memcmp(_at(position, 0), _at(tree.state, 0), ID_BYTES) < 0 and (
        _rank_behind(tree, position) < <int64_t>tree.count()
    )


cdef bytes _position(Tree tree, const Bulk *group):
    """Return a group's stored position: its last delivered id, and its count of entries read."""
    cdef Text name
    cdef bytes position = tree.lookup(_group_name(&name, group))
    if position is None or len(position) != GROUP_BYTES or len(tree.state) != STREAM_STATE:
        raise SlowPath
    return position


cdef int _set_position(
    Tree tree, const Bulk *group, const unsigned char *last_id, uint64_t read
) except -1:
    cdef unsigned char[GROUP_BYTES] position
    cdef Bulk value = Bulk(&position[0], GROUP_BYTES)
    cdef Text name
    memcpy(position, last_id, ID_BYTES)
    write_big_endian(position + ID_BYTES, read, 8)
    return tree.change(_group_name(&name, group), &value)


cdef int64_t _rank_behind(Tree tree, bytes position) except -1:
    """Return the rank of the first entry behind a group's last delivered id."""
    cdef Text name
    _begin(&name, b"x")
    _add(&name, _at(position, 0), ID_BYTES)
    # With a zero byte appended, the name sorts behind the entry with that id, and before the next.
    return <int64_t>tree.rank_below(_add(&name, b"\0", 1))


cdef const unsigned char *_id_in(bytes name) except NULL:
    if len(name) != 1 + ID_BYTES:
        raise SlowPath
    return _at(name, 1)


cdef uint64_t _read_after(
    Tree tree, bytes position, int64_t rank, int64_t count, const unsigned char *last_id
) except? 0:
    """Return a group's count of entries read, after it gets `count` entries from `rank` on.

    `last_id` is the id of the last of them. No entry between them may have been deleted.
    """
    cdef uint64_t read = _number(position, ID_BYTES)
    cdef uint64_t added = _number(tree.state, ADDED_AT)
    cdef uint64_t left = tree.count() - <uint64_t>rank
    cdef uint64_t from_first = added - left + count
    if not left <= added < MAX_READ:
        raise SlowPath
    # The caller has ruled out a highest deleted id above the group's position, so here it is below
    # or equal. If it is equal, `ConsumerGroup._has_gap` assumes a gap, by the rule of Redis 7.4.
    # The count is then lost, until the group reaches the stream's last id.
    if read != UNKNOWN and memcmp(_at(tree.state, DELETED_AT), _at(position, 0), ID_BYTES):
        read += count
    else:
        read = UNKNOWN if memcmp(last_id, _at(tree.state, 0), ID_BYTES) else added
    # A read that begins at the stream's first entry resets the count to `from_first`. Mostly the
    # two counts agree, and then the search for the first entry is skipped.
    if read != from_first and rank == <int64_t>tree.rank_below(&_entries):
        return from_first
    return read


cdef int _add_pending(
    Tree tree, const Bulk *group, const Bulk *consumer, const unsigned char *entry_id,
    uint64_t now_ms,
) except -1:
    """Note the first delivery of an entry."""
    cdef Text name, value
    write_big_endian(value.data, now_ms, TIME_BYTES)
    write_big_endian(value.data + TIME_BYTES, 1, 8)
    value.bulk = Bulk(&value.data[0], PENDING_BYTES)
    _add_name(&value, consumer, sized=False)
    tree.change(_pending_name(&name, group, consumer, entry_id), &_nothing)
    # An entry that is pending already is left to Python.
    if not tree.change(_pending_name(&name, group, NULL, entry_id), &value.bulk):
        raise SlowPath
    return 0


cdef bint _was_just_seen(Key key, bytes consumer) noexcept:
    """Return whether a consumer was seen so recently that an empty read need not update it.

    `consumer` is the value of its item, or None if it does not exist.
    """
    return consumer is not None and len(consumer) >= TIME_BYTES and (
        key.clock_ms - _number(consumer, 0) < SEEN_STEP_MS
    )


cdef object _xreadgroup(Key key, const Bulk *args, int count):
    """Handle only a read of a few new entries of one stream, with none deleted among them."""
    cdef int64_t wanted = _count_of_new(args, count)
    cdef int64_t rank
    # From this protocol version on, groups and consumers behave as in Redis 7.4.
    cdef bint is_as_in_7_4 = key._rows.protocol >= _streams_7_4
    cdef uint64_t read
    cdef const Bulk *group = &args[2]
    cdef const Bulk *consumer = &args[3]
    cdef const unsigned char *entry_id
    cdef unsigned char[TIME_BYTES] now
    cdef Bulk seen = Bulk(&now[0], TIME_BYTES)
    cdef Text of_consumer
    cdef bytes position, name, value
    cdef list items
    cdef list entries = []
    cdef Tree tree
    key.move(&args[count - 2])
    # The reply names the key, which needs the `tag`. It also has values, which a negative
    # `reply_bytes` forbids, as within an idempotent request.
    if not (wanted and key.owned) or key.tag is None or key.reply_bytes < 0:
        return run_declared(key, args, count)
    _consumer_name(&of_consumer, group, consumer)
    tree = key.open(STREAM)
    position = _position(tree, group)
    rank = _rank_behind(tree, position)
    wanted = min(wanted, <int64_t>tree.count() - rank)
    read = _number(position, ID_BYTES)
    if not wanted and is_as_in_7_4:
        if not _was_just_seen(key, tree.lookup(&of_consumer.bulk)):
            return run_declared(key, args, count)
        key.write_pages()  # no page has changed, so this only counts the work of the read
        return NO_ARRAY
    # A deleted id above the group's position may lie among the entries that are to be delivered.
    if (
        not 0 < wanted <= DELIVERED or (read >= MAX_READ and not (is_as_in_7_4 and read == UNKNOWN))
        or memcmp(_at(tree.state, DELETED_AT), _at(position, 0), ID_BYTES) > 0
    ):
        return run_declared(key, args, count)
    items = tree.items(rank, wanted)
    while len(items) < wanted:  # `items` stops early, as at the end of a leaf
        items += tree.items(rank + len(items), wanted - len(items))
    entry_id = _id_in(items[wanted - 1][0])
    read = _read_after(tree, position, rank, wanted, entry_id) if is_as_in_7_4 else read + wanted
    _set_position(tree, group, entry_id, read)
    for name, value in items:
        _add_pending(tree, group, consumer, _id_in(name), key.clock_ms)
        entries.append([_id_text(_number(name, 1), _number(name, 9)), _fields(key.returned(value))])
    write_big_endian(now, key.clock_ms, TIME_BYTES)
    # A new consumer needs a keyspace notification, which Python sends.
    if tree.change(&of_consumer.bulk, &seen) and key._notifier is not None:
        raise SlowPath
    key.store(tree, STREAM, None)
    return NamedPairs([(key.untagged(&args[count - 2]), entries)])

register(b"XREADGROUP", 7, 11, _xreadgroup, keyed=False)


cdef int _parse_id(const Bulk *text, unsigned char *stored) except -1:
    """Write the stored form of an id that has both of its parts."""
    cdef const unsigned char *dash = <const unsigned char *>memchr(text.data, b"-", text.size)
    cdef Bulk time_ms, sequence
    if dash == NULL:
        raise SlowPath
    time_ms = Bulk(text.data, dash - text.data)
    sequence = Bulk(dash + 1, text.size - time_ms.size - 1)
    if read_integer(&sequence) < 0:
        raise SlowPath
    write_big_endian(stored, <uint64_t>read_integer(&time_ms), 8)
    write_big_endian(stored + 8, <uint64_t>read_integer(&sequence), 8)
    return 0


cdef object _xack(Key key, const Bulk *args, int count):
    cdef Tree tree = key.open(STREAM)
    cdef unsigned char[ID_BYTES] entry_id
    cdef Text name
    cdef bytes pending
    cdef Bulk consumer
    cdef int i
    cdef int removed = 0
    for i in range(3, count):
        _parse_id(&args[i], entry_id)
        pending = tree.take(_pending_name(&name, &args[2], NULL, entry_id))
        if pending is not None:
            if len(pending) < PENDING_BYTES:
                raise SlowPath
            consumer = Bulk(_at(pending, PENDING_BYTES), len(pending) - PENDING_BYTES)
            tree.change(_pending_name(&name, &args[2], &consumer, entry_id), NULL)
            removed += 1
    key.store(tree, STREAM, None)
    return removed

register(b"XACK", 4, MAX_ARGS, _xack)
