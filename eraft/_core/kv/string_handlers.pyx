"""Compiled handlers of strings, of expiry, and of the commands that work on any key.

They cover the usual forms of the commands of caches, counters and locks, and the log's own `_PUT`
and `_EXPIRE`. Each registers itself in `handler_table`, which has the rules for handlers and names
their callers.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcpy, memset

from eraft._core.wire.resp_h cimport ERAFT_LINE_BYTES
from eraft._core.kv.cursor_view cimport run_declared
from eraft._core.kv.handler_table cimport MAX_ARGS, read_integer, read_positive, register
from eraft._core.kv.key_cursor cimport Key
from eraft._core.kv.key_index cimport may_be_paged
from eraft._core.kv.row_codec cimport Bulk, digits_of
from eraft._core.kv.row_codec_h cimport ERAFT_KEY_HEADER_BYTES

from eraft import limits
from eraft._core.wire.reply import OK
from eraft._core.kv.handler_table import alias
from eraft._core.kv.key_cursor import SlowPath

cdef enum:
    WORD_BYTES = 8
    # The max digits of a TTL here. A longer one could give an expiry time beyond 63 bits.
    TIME_DIGITS = 10
    EXPIRY_DIGITS = 19

cdef uint64_t CLOCK_LIMIT_MS = 1ULL << 62
cdef object _ok = OK


# Reading arguments

cdef inline uint64_t _word(const unsigned char *text, Py_ssize_t size) noexcept:
    """Return a word of up to 8 letters as one number, 0 for a longer one."""
    cdef uint64_t word = 0
    if size <= WORD_BYTES:
        memcpy(&word, text, <size_t>size)
    return word


cdef inline uint64_t _option(const Bulk *text) noexcept:
    """Return an option as `_word` does, in upper case. Admission has checked its spelling."""
    return _word(text.data, text.size) & 0xDFDFDFDFDFDFDFDFULL


cdef uint64_t _expiry(Key key, const Bulk *text, uint64_t scale) except 0:
    """Return the time at which a TTL ends."""
    if key.clock_ms > CLOCK_LIMIT_MS:
        raise SlowPath
    return key.clock_ms + read_positive(text, TIME_DIGITS) * scale

cdef struct Options:
    # These two are words as `_word` returns them, or 0 if the command has none. The first is NX or
    # XX, and the second EX, PX, KEEPTTL or PERSIST.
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


cdef bint _read_options(Key key, const Bulk *args, int count, int i, Options *found) except -1:
    """Read the options of SET or GETEX from argument i on; return whether all are known here."""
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
            return False
        i += 1
    return True


# Handlers. `key` is at the key of the command's first argument.

cdef object _set(Key key, const Bulk *args, int count):
    cdef Options options
    cdef object old = None
    cdef bint exists
    if count == 3:
        # Without `find`, an old expiry index entry stays. `_EXPIRE` deletes it when it is due.
        key.set(&args[2], 0)
        key.notify(b"set")
        return _ok
    if not _read_options(key, args, count, 3, &options):
        return run_declared(key, args, count)
    if options.time == PERSIST:
        raise SlowPath
    exists = key.find()
    if exists and options.get:
        old = key.reply()
    # The condition is not met, so nothing is set.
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


cdef object _set_expiring(Key key, const Bulk *value, uint64_t expiry_ms):
    """Set a string with an expiry time. `find` gets the old time, for the expiry index."""
    key.find()
    key.set(value, expiry_ms)
    key.notify(b"set")
    key.notify(b"expire")
    return _ok


cdef object _setex(Key key, const Bulk *args, int count):
    return _set_expiring(key, &args[3], _expiry(key, &args[2], 1000))

register(b"SETEX", 4, 4, _setex)


cdef object _psetex(Key key, const Bulk *args, int count):
    return _set_expiring(key, &args[3], _expiry(key, &args[2], 1))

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
    if not _read_options(key, args, count, 2, &options):
        return run_declared(key, args, count)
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
    # The string may be a long one, which is stored as a tree of pieces.
    if may_be_paged(&key._pos):
        return run_declared(key, args, count)
    if key.find():
        key.read()
        if key.value.size + args[2].size > <Py_ssize_t>limits.PLAIN_STRING_BYTES:
            raise SlowPath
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
    text = digits_of(number, line)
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
    cdef int i
    cdef int found = 0
    if count > 2 and key.index.cursor is not None:
        raise SlowPath  # the key index is incomplete, so `find` could raise after a deletion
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
    """Give the key an expiry time, or remove that with 0. Return 1, or 0 for a missing key."""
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
    key.set(&args[3], read_positive(&args[2], EXPIRY_DIGITS))
    return _ok

register(b"_PUT", 4, 4, _put)


cdef object _expire_due(Key key, const Bulk *args, int count):
    """`_EXPIRE bucket row_key expiry_ms` deletes an index entry, and its key if due."""
    cdef uint64_t due_ms = read_positive(&args[3], EXPIRY_DIGITS)
    if args[2].size < ERAFT_KEY_HEADER_BYTES:
        raise SlowPath
    key.move_to_row(&args[2])
    if not key.owned or due_ms > key.clock_ms:
        return 0
    key.probe()
    key.unindex_due(due_ms)
    if key.expiry_ms == 0 or key.expiry_ms > key.clock_ms:
        return 0
    key.delete()
    key.notify(b"expired")
    return 1

register(b"_EXPIRE", 4, 4, _expire_due, keyed=False)
