"""Compiled handlers of hashes, sets, lists and sorted sets.

They cover the forms of commands that job queues and caches send most. Each registers itself in
`handler_table`, which has the rules for handlers and names their callers.

A collection is a `tree` of items, whose names begin with a *section* byte. Hashes and sets use `f`.
A sorted set has two items for each member: one in `m` to find its score, and one in `s` for the
order. The items of a list have no names. `eraft.shardkv.types` has the details.

A tree keeps its changes to itself until `Key.store`. Before that, a handler may still raise
`SlowPath`, or pass the command to `run_declared`.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from libc.math cimport INFINITY
from libc.stdint cimport INT32_MAX, int64_t, uint64_t
from libc.string cimport memchr, memcmp, memcpy

from eraft._core.kv.celery_messages cimport is_note
from eraft._core.kv.cursor_view cimport run_declared
cimport eraft._core.kv.decimal_sums as decimal_sums
from eraft._core.kv.handler_table cimport MAX_ARGS, is_word, read_integer, register
from eraft._core.kv.key_cursor cimport HASH, LIST, SET, SORTED_SET, Key
from eraft._core.kv.primitives cimport score_of, stored_score
from eraft._core.kv.row_codec cimport Bulk, bulk_of, digits_of, read_big_endian, write_big_endian
from eraft._core.kv.tree cimport Tree
from eraft._core.wire.checksum_h cimport eraft_checksum_init, eraft_crc32
from eraft._core.wire.resp_h cimport ERAFT_LINE_BYTES
from eraft._shared.ticket_index cimport Ticket

from eraft._core.kv.key_cursor import SlowPath
from eraft._core.wire.reply import OK, Pairs, Set

cdef extern from "Python.h":
    double PyOS_string_to_double(const char *text, char **end, void *overflow) except? -1

cdef enum:
    NAME_BYTES = 512
    # The size of the section byte and the CRC-32, which precede a field or member in its name.
    HASHED = 5
    SCORE_BYTES = 8
    # A decimal score of at most this length can neither overflow nor underflow a double.
    SCORE_CHARS = 32
    # The size of the name of a page or a row of garbage: bucket and number.
    PAGE_NAME = 10
    KIND_AT = 4
    # The longest list that LREM searches here. A longer search may have to pause.
    SEARCHED = 1024
    # The longest range that is read here, since each member costs a descent from the root.
    RANGED = 8
    # The longest ZREM that is handled here. The declared function visits each page only once.
    REMOVED_ARGS = 128

cdef struct Name:
    Bulk bulk
    unsigned char[NAME_BYTES] data

eraft_checksum_init()

cdef object _ok = OK
cdef Bulk _nothing = Bulk(b"", 0)
cdef Bulk _zero = Bulk(b"0", 1)


cdef const Bulk *_named(
    Key key, Name *name, unsigned char section, uint64_t number, size_t size, const Bulk *text
) except NULL:
    """Build an item's name in `name`: the section, `number` in `size` bytes, and the text.

    Long names are stored in another form, so they raise SlowPath.
    """
    name.bulk = Bulk(&name.data[0], 1 + <Py_ssize_t>size + text.size)
    if name.bulk.size > min(key._pages.name_bytes, NAME_BYTES):
        raise SlowPath
    name.data[0] = section
    write_big_endian(name.data + 1, number, size)
    memcpy(name.data + 1 + size, text.data, <size_t>text.size)
    return &name.bulk


cdef inline const Bulk *_hashed(
    Key key, Name *name, unsigned char section, const Bulk *text
) except NULL:
    """Build the name of a field or a member: the section, the CRC-32 of the text, and the text."""
    return _named(key, name, section, eraft_crc32(0, text.data, <size_t>text.size), 4, text)


cdef object _read(Key key, object reply):
    """Count the work of a read, which has changed no page, and return its reply."""
    key.write_pages()
    return reply


cdef object _read_declared(Key key, const Bulk *args, int count):
    """Pass an opened read to its declared function. Undo the hit or miss, which that recounts."""
    if key.value.size:  # `open` leaves the value empty only for a missing key
        key.hits -= 1
    else:
        key.misses -= 1
    return run_declared(key, args, count)


cdef uint64_t _length(Key key, int kind) except? 0:
    """Read the number of items. Without `key.answers` nobody needs the reply, so it is 0."""
    return key.open(kind).count() if key.answers else 0


cdef bytes _lookup(Key key, int kind, unsigned char section, const Bulk *text):
    """Read the value of a field or a member."""
    cdef Name name
    cdef Tree tree = key.open(kind)
    return _read(key, tree.lookup(_hashed(key, &name, section, text)))


cdef object _change_all(
    Key key, int kind, const Bulk *args, int count, const Bulk *value, bytes notification
):
    """Add the fields in `args[2:]` with `value`, or remove them if `value` is NULL.

    Return how many were added or removed.
    """
    cdef Tree tree = key.open(kind)
    cdef const Bulk *field
    cdef Name name
    cdef int i
    cdef int changed = 0
    for i in range(2, count):
        field = _hashed(key, &name, b"f", &args[i])
        changed += (tree.change(field, NULL) if value == NULL else tree.add(field, value)) != 0
    key.store(tree, kind, notification)
    return changed


cdef int64_t _ranks_between(const Bulk *ends, int64_t length, int64_t *first) except -1:
    """Return how many ranks lie between Redis's `start` and `stop`; set `first` to the lowest."""
    cdef int64_t start = read_integer(&ends[0])
    cdef int64_t stop = read_integer(&ends[1])
    start = max(start + length, 0) if start < 0 else start
    stop = stop + length if stop < 0 else min(stop, length - 1)
    first[0] = start if start <= stop else 0
    return max(stop - start + 1, 0)


# Hashes

cdef int _signal_note(Key key, const Bulk *field) except -1:
    """Signal the tickets that wait for a note with this field, as `Data.signal_note` does."""
    cdef uint64_t bucket = read_big_endian(bulk_of(key._row_key).data + len(key._prefix), 2)
    cdef list tickets = key._rows.unnoted.get(field.data[:field.size])
    if tickets is None:
        return 0
    tickets = [it for it in tickets if <uint64_t>(<Ticket>it).bucket == bucket]
    if tickets:
        key._rows.noted.append(tickets)
        key.signalled = True
    return 0


cdef object _hset(Key key, const Bulk *args, int count):
    cdef Tree tree = key.open(HASH)
    cdef Name name
    cdef int i
    cdef int added = 0
    if count % 2:
        raise SlowPath
    for i in range(2, count, 2):
        added += tree.change(_hashed(key, &name, b"f", &args[i]), &args[i + 1])
    key.store(tree, HASH, b"hset")
    # Only an HSET whose fields are all new can be a note of Celery.
    if added == count // 2 - 1 and is_note(&args[3]):
        _signal_note(key, &args[2])
    return added

register(b"HSET", 4, MAX_ARGS, _hset)


cdef object _hmset(Key key, const Bulk *args, int count):
    _hset(key, args, count)
    return _ok

register(b"HMSET", 4, MAX_ARGS, _hmset)


cdef object _hdel(Key key, const Bulk *args, int count):
    return _change_all(key, HASH, args, count, NULL, b"hdel")

register(b"HDEL", 3, MAX_ARGS, _hdel)


cdef object _hincrby(Key key, const Bulk *args, int count):
    cdef unsigned char[ERAFT_LINE_BYTES] line
    cdef int64_t number = read_integer(&args[3])
    cdef Tree tree = key.open(HASH)
    cdef Name name
    cdef const Bulk *field = _hashed(key, &name, b"f", &args[2])
    cdef bytes old = tree.lookup(field)
    cdef Bulk text
    if old is not None:
        text = bulk_of(old)
        number += read_integer(&text)
    text = digits_of(number, line)
    tree.change(field, &text)
    key.store(tree, HASH, b"hincrby")
    return number

register(b"HINCRBY", 4, 4, _hincrby)


cdef object _hincrbyfloat(Key key, const Bulk *args, int count):
    cdef Tree tree = key.open(HASH)
    cdef Name name
    cdef const Bulk *field = _hashed(key, &name, b"f", &args[2])
    cdef bytes old = tree.lookup(field)
    cdef Bulk text = _zero if old is None else bulk_of(old)
    cdef bytes total = decimal_sums.add(&text, &args[3])
    if total is None:
        return run_declared(key, args, count)
    text = bulk_of(key.returned(total))
    tree.change(field, &text)
    key.store(tree, HASH, b"hincrbyfloat")
    return total

register(b"HINCRBYFLOAT", 4, 4, _hincrbyfloat)


cdef object _hget(Key key, const Bulk *args, int count):
    return key.returned(_lookup(key, HASH, b"f", &args[2])) if key.answers else None

register(b"HGET", 3, 3, _hget)


cdef object _hexists(Key key, const Bulk *args, int count):
    return 1 if key.answers and _lookup(key, HASH, b"f", &args[2]) is not None else 0

register(b"HEXISTS", 3, 3, _hexists)


cdef object _hmget(Key key, const Bulk *args, int count):
    cdef Tree tree = key.open(HASH)
    cdef list values = []
    cdef Name name
    cdef int i
    for i in range(2, count):
        values.append(key.returned(tree.lookup(_hashed(key, &name, b"f", &args[i]))))
    return _read(key, values)

register(b"HMGET", 3, MAX_ARGS, _hmget)


cdef object _hgetall(Key key, const Bulk *args, int count):
    """Handle only a hash that fits into the row of its key."""
    cdef Tree tree = key.open(HASH)
    cdef dict fields = {}
    cdef bytes name, value
    if tree.is_paged():
        return _read_declared(key, args, count)
    if tree.count():
        for name, value in tree.items(0, <int64_t>tree.count()):
            if PyBytes_GET_SIZE(name) > key._pages.name_bytes:
                raise SlowPath
            fields[name[HASHED:]] = key.returned(value)
    # `items` stops early after limits.ROWS_FETCHED_BYTES of values.
    if len(fields) != <Py_ssize_t>tree.count():
        raise SlowPath
    return _read(key, fields)

register(b"HGETALL", 2, 2, _hgetall)


cdef object _hlen(Key key, const Bulk *args, int count):
    return _length(key, HASH)

register(b"HLEN", 2, 2, _hlen)


# Sets

cdef object _sadd(Key key, const Bulk *args, int count):
    return _change_all(key, SET, args, count, &_nothing, b"sadd")

register(b"SADD", 3, MAX_ARGS, _sadd)


cdef object _srem(Key key, const Bulk *args, int count):
    return _change_all(key, SET, args, count, NULL, b"srem")

register(b"SREM", 3, MAX_ARGS, _srem)


cdef object _sismember(Key key, const Bulk *args, int count):
    return 1 if key.answers and _lookup(key, SET, b"f", &args[2]) is not None else 0

register(b"SISMEMBER", 3, 3, _sismember)


cdef object _smembers(Key key, const Bulk *args, int count):
    """Handle only a missing key: job libraries look for the dependents of each job."""
    if not key.answers:
        return None
    if key.open(SET).count():
        return _read_declared(key, args, count)
    return _read(key, Set())

register(b"SMEMBERS", 2, 2, _smembers)


cdef object _scard(Key key, const Bulk *args, int count):
    return _length(key, SET)

register(b"SCARD", 2, 2, _scard)


# Lists

cdef object _push(Key key, const Bulk *args, int count, bint left):
    cdef Tree tree = key.open(LIST)
    cdef int64_t length = <int64_t>tree.count()
    cdef int i
    for i in range(2, count):
        tree.change_at(0 if left else length, &args[i], False)
        length += 1
    key.store(tree, LIST, b"lpush" if left else b"rpush")
    return length


cdef object _lpush(Key key, const Bulk *args, int count):
    return _push(key, args, count, True)

register(b"LPUSH", 3, MAX_ARGS, _lpush)


cdef object _rpush(Key key, const Bulk *args, int count):
    return _push(key, args, count, False)

register(b"RPUSH", 3, MAX_ARGS, _rpush)


cdef bytes _take(Key key, Tree tree, bint left):
    """Remove and return the first or the last element, None if there is none."""
    cdef uint64_t length = tree.count()
    cdef uint64_t rank = 0 if left else length - 1
    cdef bytes element
    if length == 0:
        return None
    element = tree.take(NULL, rank)
    if element is None:  # the tree is damaged
        raise SlowPath
    return key.returned(element)


cdef object _pop(Key key, bint left):
    cdef Tree tree = key.open(LIST)
    cdef bytes element = _take(key, tree, left)
    key.store(tree, LIST, b"lpop" if left else b"rpop")
    return element


cdef object _lpop(Key key, const Bulk *args, int count):
    return _pop(key, True)

register(b"LPOP", 2, 2, _lpop)


cdef object _rpop(Key key, const Bulk *args, int count):
    return _pop(key, False)

register(b"RPOP", 2, 2, _rpop)


cdef bint _is_seconds(const Bulk *text) except -1:
    """Return whether a timeout is in whole seconds."""
    return not memchr(text.data, b".", <size_t>text.size) and 0 <= read_integer(text) <= INT32_MAX


cdef int _check_timeout(const Bulk *text) except -1:
    if not _is_seconds(text):
        raise SlowPath
    return 0


cdef list _pop_first(Key key, const Bulk *args, int count, bint left):
    """Pop from the first key that exists; SlowPath if none does."""
    cdef int i
    _check_timeout(&args[count - 1])
    if key.tag is None:
        raise SlowPath
    for i in range(1, count - 1):
        key.move(&args[i])
        if key.find():
            return [key.untagged(&args[i]), _pop(key, left)]
    raise SlowPath


cdef object _blpop(Key key, const Bulk *args, int count):
    return _pop_first(key, args, count, True)

register(b"BLPOP", 3, MAX_ARGS, _blpop)


cdef object _brpop(Key key, const Bulk *args, int count):
    return _pop_first(key, args, count, False)

register(b"BRPOP", 3, MAX_ARGS, _brpop)


cdef object _move(Key key, const Bulk *args, bint from_left, bint to_left):
    """Move an element to another list; SlowPath if both keys are the same."""
    cdef Tree source = key.open(LIST)
    cdef Tree destination
    cdef bytes element = _take(key, source, from_left)
    cdef Bulk value
    if element is None:
        return None
    if args[1].size == args[2].size and not memcmp(
        args[1].data, args[2].data, <size_t>args[1].size
    ):
        raise SlowPath
    key.move(&args[2])
    destination = key.open(LIST, is_first=False)
    value = bulk_of(element)
    destination.change_at(0 if to_left else <int64_t>destination.count(), &value, False)
    # The cursor knows only one key, so it has to find each of the two again.
    key.move(&args[1])
    key.find()
    # This writes the pages of both trees, so the second `store` cannot raise SlowPath any more.
    key.store(source, LIST, None)
    key.move(&args[2])
    key.find()
    key.store(destination, LIST, b"lpush" if to_left else b"rpush")
    if key._notifier is not None:  # Redis reports the push first
        key.move(&args[1])
        key.notify(b"lpop" if from_left else b"rpop")
        if source.count() == 0:
            key.notify(b"del")
    return element


cdef object _rpoplpush(Key key, const Bulk *args, int count):
    if count == 4:
        _check_timeout(&args[3])
    return _move(key, args, False, True)

register(b"RPOPLPUSH", 3, 3, _rpoplpush)
register(b"BRPOPLPUSH", 4, 4, _rpoplpush)


cdef bint _is_left(const Bulk *end) except -1:
    cdef bytes word = end.data[:end.size].upper()
    if word not in (b"LEFT", b"RIGHT"):
        raise SlowPath
    return word == b"LEFT"


cdef object _lmove(Key key, const Bulk *args, int count):
    if count == 6:
        _check_timeout(&args[5])
    return _move(key, args, _is_left(&args[3]), _is_left(&args[4]))

register(b"LMOVE", 5, 5, _lmove)
register(b"BLMOVE", 6, 6, _lmove)


cdef object _lrem(Key key, const Bulk *args, int count):
    """Handle only the removal of one element from a short list."""
    cdef Tree tree = key.open(LIST)
    cdef int64_t step = read_integer(&args[2])
    cdef int64_t length = <int64_t>tree.count()
    cdef int64_t rank
    if (step != 1 and step != -1) or length > SEARCHED:
        return run_declared(key, args, count)
    rank = tree.find(
        (<const char *>args[3].data)[:args[3].size], 0 if step > 0 else length - 1, length, step < 0
    )
    if rank >= 0:
        tree.remove_ranks(rank, 1)
    key.store(tree, LIST, b"lrem")
    return 1 if rank >= 0 else 0

register(b"LREM", 4, 4, _lrem)


cdef object _ltrim(Key key, const Bulk *args, int count):
    cdef Tree tree = key.open(LIST)
    cdef int64_t length = <int64_t>tree.count()
    cdef int64_t first = 0
    cdef int64_t kept = _ranks_between(args + 2, length, &first)
    tree.remove_ranks(0, first)
    tree.remove_ranks(kept, length - first - kept)
    tree.changed = length > 0  # WATCH sees it, even if all elements stay
    key.store(tree, LIST, b"ltrim")
    return _ok

register(b"LTRIM", 4, 4, _ltrim)


cdef object _llen(Key key, const Bulk *args, int count):
    return _length(key, LIST)

register(b"LLEN", 2, 2, _llen)


# Sorted sets

cdef bint _is_decimal(const Bulk *text) noexcept:
    """Return whether a score has only digits, a sign, and an inner point."""
    cdef Py_ssize_t i
    # The digits begin at `first`, which is 1 behind a minus sign and otherwise 0.
    cdef Py_ssize_t first = text.size > 0 and text.data[0] == b"-"
    cdef bint has_point = False
    if not first < text.size <= SCORE_CHARS:
        return False
    for i in range(first, text.size):
        if text.data[i] == b"." and not has_point and first < i < text.size - 1:
            has_point = True
        elif not 48 <= text.data[i] <= 57:
            return False
    return True


cdef uint64_t _score(const Bulk *text) except? 0:
    """Return the stored form of a decimal score; SlowPath for any other notation."""
    cdef char[SCORE_CHARS + 1] copy
    if not _is_decimal(text):
        raise SlowPath
    memcpy(copy, text.data, <size_t>text.size)
    copy[text.size] = 0
    return stored_score(PyOS_string_to_double(copy, NULL, NULL))


cdef uint64_t _read_score(bytes value) except? 0:
    if PyBytes_GET_SIZE(value) != SCORE_BYTES:
        raise SlowPath
    return read_big_endian(<const unsigned char *>PyBytes_AS_STRING(value), SCORE_BYTES)


cdef object _zadd(Key key, const Bulk *args, int count):
    """Handle only a ZADD without options."""
    cdef Tree tree = key.open(SORTED_SET)
    cdef unsigned char[SCORE_BYTES] stored
    cdef Bulk value = Bulk(&stored[0], SCORE_BYTES)
    cdef const Bulk *member
    cdef Name by_member, by_score
    cdef uint64_t score
    cdef int i
    cdef int added = 0
    cdef bytes old
    if count % 2 or not _is_decimal(&args[2]):
        return run_declared(key, args, count)
    for i in range(2, count, 2):
        score = _score(&args[i])
        member = _hashed(key, &by_member, b"m", &args[i + 1])
        old = tree.lookup(member)
        if old is not None:
            if _read_score(old) == score:
                continue
            tree.change(
                _named(key, &by_score, b"s", _read_score(old), SCORE_BYTES, &args[i + 1]), NULL
            )
        write_big_endian(stored, score, SCORE_BYTES)
        added += tree.change(member, &value)
        tree.change(_named(key, &by_score, b"s", score, SCORE_BYTES, &args[i + 1]), &_nothing)
    key.store(tree, SORTED_SET, b"zadd")
    return added

register(b"ZADD", 4, MAX_ARGS, _zadd)


cdef object _zrem(Key key, const Bulk *args, int count):
    cdef Tree tree = key.open(SORTED_SET)
    cdef Name name
    cdef int i
    cdef int removed = 0
    cdef bytes old
    for i in range(2, count):
        old = tree.take(_hashed(key, &name, b"m", &args[i]))
        if old is not None:
            tree.change(_named(key, &name, b"s", _read_score(old), SCORE_BYTES, &args[i]), NULL)
            removed += 1
    key.store(tree, SORTED_SET, b"zrem")
    return removed

register(b"ZREM", 3, REMOVED_ARGS, _zrem)


cdef object _zscore(Key key, const Bulk *args, int count):
    cdef bytes value = _lookup(key, SORTED_SET, b"m", &args[2]) if key.answers else None
    return None if value is None else score_of(_read_score(value))

register(b"ZSCORE", 3, 3, _zscore)


cdef tuple _scored(Key key, Tree tree, int64_t rank):
    """Return the member at an existing rank, with its score."""
    # The items of section `m` are the first half of the tree, and those of `s` the second.
    cdef bytes by_score = tree.items(<int64_t>tree.count() // 2 + rank, 1)[0][0]
    if not 1 + SCORE_BYTES <= PyBytes_GET_SIZE(by_score) <= key._pages.name_bytes:
        raise SlowPath
    return by_score[1 + SCORE_BYTES:], score_of(_read_score(by_score[1:1 + SCORE_BYTES]))


cdef int _remove_member(Key key, Tree tree, int64_t rank, bytes member) except -1:
    cdef int64_t length = <int64_t>tree.count() // 2
    cdef Bulk text = bulk_of(member)
    cdef Name name
    if length == 1:
        tree.remove_ranks(0, 2)
    else:
        tree.change(_hashed(key, &name, b"m", &text), NULL)
        # Section `m` now has one item less, so section `s` begins at `length - 1`.
        tree.remove_ranks(length - 1 + rank, 1)
    return 0


cdef list _pop_lowest(Key key):
    """Remove and return the lowest member with its score, if there is any."""
    cdef Tree tree = key.open(SORTED_SET)
    # A negative room forbids values in the reply, as within an idempotent request.
    if key.reply_bytes < 0:
        raise SlowPath
    if tree.count() == 0:
        return []
    member, score = _scored(key, tree, 0)
    _remove_member(key, tree, 0, key.returned(member))
    key.store(tree, SORTED_SET, b"zpopmin")
    return [member, score]


cdef object _zpopmin(Key key, const Bulk *args, int count):
    return _pop_lowest(key)

register(b"ZPOPMIN", 2, 2, _zpopmin)


cdef object _bzpopmin(Key key, const Bulk *args, int count):
    """Handle only one key that exists, and a timeout in whole seconds."""
    if not (_is_seconds(&args[2]) and key.find()) or key.tag is None:
        return run_declared(key, args, count)
    return [key.untagged(&args[1]), *_pop_lowest(key)]

register(b"BZPOPMIN", 3, 3, _bzpopmin)


cdef bint _is_bound(const Bulk *text) noexcept:
    """Return whether the end of a range of scores is inclusive, and has a usual notation."""
    return _is_decimal(text) or is_word(text, b"-inf") or is_word(text, b"+inf")


cdef uint64_t _bound(const Bulk *text) except? 0:
    """Return the stored form of a score for which `_is_bound` holds."""
    if _is_decimal(text):
        return _score(text)
    return stored_score(-INFINITY if text.data[0] == b"-" else INFINITY)


cdef int64_t _rank_below(Key key, Tree tree, uint64_t score) except -1:
    """Return the number of members with a lower score."""
    cdef Name name
    cdef uint64_t items = tree.rank_below(_named(key, &name, b"s", score, SCORE_BYTES, &_nothing))
    return <int64_t>(items - tree.count() // 2)


cdef int64_t _scores_between(Key key, Tree tree, const Bulk *bounds, int64_t *first) except -1:
    """Return the number of members between two bounds, and set `first` to their lowest rank."""
    first[0] = _rank_below(key, tree, _bound(&bounds[0]))
    # Stored scores are ordered as integers, so adding 1 includes the upper bound.
    return max(_rank_below(key, tree, _bound(&bounds[1]) + 1) - first[0], 0)


cdef object _zrangebyscore(Key key, const Bulk *args, int count):
    """Handle only an empty range, perhaps with LIMIT: job queues poll for due jobs that way."""
    cdef Tree tree = key.open(SORTED_SET)
    cdef int64_t first = 0
    if not (_is_bound(&args[2]) and _is_bound(&args[3])):
        return _read_declared(key, args, count)
    if count > 4:
        if count != 7 or not is_word(&args[4], b"LIMIT"):
            return _read_declared(key, args, count)
        # These calls only raise SlowPath for a malformed number.
        read_integer(&args[5])
        read_integer(&args[6])
    if _scores_between(key, tree, args + 2, &first):
        return _read_declared(key, args, count)
    return _read(key, [])

register(b"ZRANGEBYSCORE", 4, 7, _zrangebyscore)


cdef object _range(Key key, const Bulk *args, int count, bint backwards):
    """Handle only a range by rank, of at most RANGED members."""
    cdef Tree tree = key.open(SORTED_SET)
    cdef int64_t length = <int64_t>tree.count() // 2
    cdef int64_t first = 0
    cdef int64_t number, rank
    cdef list found = []
    if count == 5 and not is_word(&args[4], b"WITHSCORES"):
        return _read_declared(key, args, count)
    number = _ranks_between(args + 2, length, &first)
    if number > RANGED:
        return _read_declared(key, args, count)
    for rank in range(first, first + number):
        scored = _scored(key, tree, length - 1 - rank if backwards else rank)
        key.returned(scored[0])
        found.append(scored if count == 5 else scored[0])
    return _read(key, Pairs(found) if count == 5 else found)


cdef object _zrange(Key key, const Bulk *args, int count):
    return _range(key, args, count, False) if key.answers else None

register(b"ZRANGE", 4, 5, _zrange)


cdef object _zrevrange(Key key, const Bulk *args, int count):
    return _range(key, args, count, True) if key.answers else None

register(b"ZREVRANGE", 4, 5, _zrevrange)


cdef object _remove_rank(Key key, Tree tree, int64_t rank, int64_t number, bytes notification):
    """Remove the member at a rank if `number` is 1, and none if it is 0; return that number."""
    if number:
        _remove_member(key, tree, rank, _scored(key, tree, rank)[0])
    key.store(tree, SORTED_SET, notification)
    return number


cdef object _zremrangebyrank(Key key, const Bulk *args, int count):
    """Handle only one rank or none: job queues keep their last results that way."""
    cdef Tree tree = key.open(SORTED_SET)
    cdef int64_t first = 0
    cdef int64_t number = _ranks_between(args + 2, <int64_t>tree.count() // 2, &first)
    if number > 1:
        return run_declared(key, args, count)
    return _remove_rank(key, tree, first, number, b"zremrangebyrank")

register(b"ZREMRANGEBYRANK", 4, 4, _zremrangebyrank)


cdef object _zremrangebyscore(Key key, const Bulk *args, int count):
    """Handle only one member or none: a sliding window loses about one with each request."""
    if not (_is_bound(&args[2]) and _is_bound(&args[3])):
        return run_declared(key, args, count)
    cdef Tree tree = key.open(SORTED_SET)
    cdef int64_t first = 0
    cdef int64_t number = _scores_between(key, tree, args + 2, &first)
    if number > 1:
        return run_declared(key, args, count)
    return _remove_rank(key, tree, first, number, b"zremrangebyscore")

register(b"ZREMRANGEBYSCORE", 4, 4, _zremrangebyscore)


cdef object _zcard(Key key, const Bulk *args, int count):
    return _length(key, SORTED_SET) // 2

register(b"ZCARD", 2, 2, _zcard)


# Moves

cdef object _copy_page(Key key, const Bulk *args, int count):
    """`_ROW 4 name row` copies a page of another group: see `eraft.shardkv.types.pages`.

    4 is the kind of PAGE rows. Rows of any other kind take the slow path.
    """
    if not (
        is_word(&args[1], b"4") and args[2].size == PAGE_NAME
        and key._rows.importing and key._rows.has_pages
    ):
        raise SlowPath
    key.move_to_row(&args[2])
    if key.owned:
        key._change(
            # The cursor has made the key of a DATA row. That of a page differs only in its kind.
            key._row_key[:KIND_AT] + b"\4" + key._row_key[KIND_AT + 1:],
            (<const char *>args[3].data)[:args[3].size],
        )
    return _ok

register(b"_ROW", 4, 4, _copy_page, keyed=False)
