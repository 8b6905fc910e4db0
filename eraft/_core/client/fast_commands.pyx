"""The table of fast-path commands, which recognizes a command without making a Python object.

`eraft.shardkv` builds a table from the declarations of the commands that a user may call.
`CommandTable.find` matches a measured command against it, and describes the command in a `Call`.
The parser, the scanner of relayed commands and the calls of scripts all decide by that description
whether a command may skip the checks in Python. A read *rides* if it goes through the log together
with the writes of its pipeline.

The twin `eraft._pure.client.fast_commands` documents the interface.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcmp, memcpy

from eraft._core.wire.checksum_h cimport eraft_bucket, eraft_checksum_init
from eraft._core.client.request_scanner cimport Measure, read_number
from eraft._core.client.write_batch cimport WriteBatch, row_key
from eraft._core.wire.resp_h cimport eraft_range_shape

from eraft import limits
from eraft._pure.client.fast_commands import MISSING_KEY_REPLIES, checked, rights_of
from eraft.fast_syntax import RANGE_LIMIT, ReplyShape

eraft_checksum_init()

cdef Py_ssize_t _key_limit_bytes = limits.KEY_SIZE_BYTES
# Bit n is set if the commands of shape n may go into the log: writes, and reads that can ride.
cdef int _logged_shapes = sum([1 << shape for shape in (0, *MISSING_KEY_REPLIES)])
cdef int _value = ReplyShape.VALUE
cdef int _element = ReplyShape.ELEMENT
cdef int _exists = ReplyShape.EXISTS
cdef int _count = ReplyShape.COUNT
cdef int _range = ReplyShape.RANGE
cdef int64_t _range_limit = RANGE_LIMIT


@cython.final
cdef class _Pattern:
    """A user's pattern of keys: `eraft.fast_syntax.KeyPattern` with C fields."""

    cdef int rights
    cdef Py_ssize_t key_bytes
    cdef bytes prefix
    cdef uint64_t[256] masks
    cdef uint64_t stars, end

    def __cinit__(self, rights, key_bytes, bytes prefix not None, bytes masks not None, stars, end):
        if len(masks) != sizeof(self.masks):
            raise ValueError(f"the masks of a pattern have {len(masks)} bytes")
        memcpy(self.masks, PyBytes_AS_STRING(masks), sizeof(self.masks))
        self.rights = rights
        self.key_bytes = key_bytes
        self.prefix = prefix
        self.stars = stars
        self.end = end

    cdef bint matches(self, const unsigned char *key, Py_ssize_t size) noexcept:
        cdef uint64_t state = 1
        cdef Py_ssize_t i
        # Redis has a rule of its own for the empty key, which is left to the slow path.
        if not 0 < size <= self.key_bytes or not _begins(key, size, self.prefix):
            return False
        for i in range(PyBytes_GET_SIZE(self.prefix), size):
            # This is a step of the Shift-And automaton that `KeyPattern` describes.
            state = state << 1 & self.masks[key[i]] | state & self.stars
        return state & self.end != 0


cdef class CommandTable:
    def __init__(
        self, fast, prefixes=(), wrappers=(), patterns=(), inspectors=None, one_value=None
    ):
        self.inspectors = dict(inspectors or {})
        self._one_value = dict(one_value or {})
        self._kept = checked(fast)  # the words of the table point into these commands
        self._prefixes = tuple(prefixes)
        self._patterns = tuple([_Pattern(*it) for it in patterns])
        self.transactions = b"MULTI" in wrappers and b"EXEC" in wrappers
        self.tokens = b"ERAFT.ONCE" in wrappers
        for command in self._kept:
            self._add(command)

    cdef int _add(self, command) except -1:
        cdef FastCommand *fast = &self._fast[self._count]
        cdef const FastCommand **head
        cdef Option *option
        _describe(command, fast)
        fast.options = &self._options[self._option_count]
        fast.option_count = len(command.options)
        for it in command.options:
            option = &self._options[self._option_count]
            option.word = _word(it.word)
            option.value = it.value[0] if it.value else 0
            option.copies = it.copies
            option.excludes = sum([
                1 << pos for pos, other in enumerate(command.options)
                if other.group == it.group and other is not it
            ])
            self._option_count += 1
        head = &self._heads[_hash(fast.name)]
        fast.next = head[0]
        head[0] = fast
        self._count += 1
        return 0

    cdef bint covers(self, const unsigned char *key, Py_ssize_t size, int rights) except -1:
        cdef _Pattern pattern
        if not self._prefixes and not self._patterns:
            return True
        for prefix in self._prefixes:
            if _begins(key, size, prefix):
                return True
        for pattern in self._patterns:
            if pattern.rights & rights == rights and pattern.matches(key, size):
                return True
        return False

    def matches(self, bytes key not None, int rights):
        cdef Word word = _word(key)
        return bool(self._prefixes or self._patterns) and self.covers(word.data, word.size, rights)

    cdef bint allows(self, const Call *call, Measure measure, const unsigned char *data) except -1:
        cdef int rights = call.command.rights | (READ if call.copies else 0)
        cdef int at
        for at in call.key_at[:call.keys]:
            if not self.covers(data + measure.offsets[at], measure.sizes[at], rights):
                return False
        return True

    cdef bint returns_one_value(self, const Call *call, Measure measure) except -1:
        return self._one_value.get(<object>call.command.text) == measure.args

    cdef int bucket_of(
        self, const Call *call, Measure measure, const unsigned char *data
    ) except -2:
        """Return the bucket of all keys; -1 if they have several, or if one is not covered."""
        cdef int bucket = -1
        cdef int i
        cdef Py_ssize_t at, size
        for i in range(call.keys):
            at = measure.offsets[call.key_at[i]]
            size = measure.sizes[call.key_at[i]]
            if i == 0:
                bucket = eraft_bucket(data + at, <size_t>size)
            elif bucket != eraft_bucket(data + at, <size_t>size):
                return -1
        return bucket if CommandTable.allows(self, call, measure, data) else -1

    cdef bint find(self, Measure measure, const unsigned char *data, Call *call) noexcept:
        """Return whether a measured command takes the fast path; if so, describe it in `call`.

        The command must have at most FAST_ARGS arguments.
        """
        cdef Word arg = Word(data + measure.offsets[0], measure.sizes[0])
        cdef const FastCommand *fast
        cdef Py_ssize_t count = measure.args - 1
        cdef Py_ssize_t i, rest
        cdef unsigned char kind
        if arg.size == 0:
            return False
        fast = self._heads[_hash(arg)]
        while fast != NULL and not _is_word(arg, fast.name):
            fast = fast.next
        if fast == NULL or count < fast.kinds.size:
            return False
        # Arguments behind the declared ones have to be whole repetitions, or else options. An
        # `open` command takes any further arguments.
        rest = 0 if fast.open else count - fast.kinds.size
        if rest and (rest % fast.repeats if fast.repeats else fast.option_count == 0):
            return False
        call.command = fast
        call.shape = fast.shape
        call.copies = fast.copies
        call.extended = fast.repeats != 0 and rest != 0
        call.is_inspected = False
        call.keys = 0
        for i in range(count if fast.repeats else fast.kinds.size):
            # Behind the declared kinds of arguments, the last `repeats` of them begin again.
            kind = fast.kinds.data[
                i if i < fast.kinds.size
                else fast.kinds.size - fast.repeats + (i - fast.kinds.size) % fast.repeats
            ]
            if not _fits(kind, data + measure.offsets[i + 1], measure.sizes[i + 1]):
                return False
            if kind == b"k":
                call.key_at[call.keys] = <unsigned char>(i + 1)
                call.keys += 1
        if fast.shape == _exists and call.keys > 1:
            call.shape = _count
        elif fast.shape == _range:
            return _read_range(measure, data, call)
        return fast.repeats != 0 or rest == 0 or _read_options(measure, data, call)


cdef bint may_be_logged(const Call *call) noexcept:
    """Whether this is a write, or a read of the kinds that ride."""
    return _logged_shapes >> (call.shape & 0xFF) & 1


# This and the next three functions are `whole`, `values`, `appends` and `is_bounded` of the twin's
# `Call`.
cdef bint takes_whole(const Call *call) noexcept:
    return call.command.whole or not may_be_logged(call)


cdef int values_of(const Call *call) noexcept:
    if takes_whole(call):
        return call.keys
    if call.shape:
        return call.shape == _value or call.shape == _element
    return call.command.values if call.is_inspected or (call.copies and call.command.returns) else 0


cdef bint appends(const Call *call) noexcept:
    return call.copies and not call.command.returns and call.command.has_value


cdef bint is_bounded(const Call *call, Measure measure, const unsigned char *data) except -1:
    rule = <object>call.command.bounded
    # An option that makes the command copy the old value, such as SET's GET, makes it unbounded.
    if rule is False or call.copies != call.command.copies:
        return False
    return rule is True or rule(
        [(data + measure.offsets[i])[:measure.sizes[i]] for i in range(measure.args)]
    )


cdef bint is_large(WriteBatch batch, bytes key, bint whole) except -1:
    """Return whether an element at a row key may be large; with `whole`, all of them together."""
    if batch.large_rows is None or key in batch.large_rows:
        return True
    return whole and (batch.may_be_paged is None or batch.may_be_paged(key))


cdef bint may_be_large(
    const Call *call, WriteBatch batch, int bucket, Measure measure, const unsigned char *data
) except -1:
    """Return whether the value of one of a command's keys may be large."""
    cdef int at
    cdef bint whole = takes_whole(call)
    # `large_rows` is empty if no value is large, and None while any value may be. In both cases
    # the answer needs no row keys.
    if not (whole or batch.large_rows):
        return batch.large_rows is None
    for at in call.key_at[:call.keys]:
        key = row_key(batch, bucket, data + measure.offsets[at], measure.sizes[at])
        if is_large(batch, key, whole):
            return True
    return False


cdef object inspect(inspector, list args, FastCommand *fast, Call *call, bint in_script=False):
    """Ask an inspector for the syntax of one call, and return that; None for the slow path.

    This fills `fast` and `call`. They point into the result, so the caller has to keep it alive.
    """
    cdef Py_ssize_t i
    command = inspector(args, True) if in_script else inspector(args)
    if command is None:
        return None
    _describe(command, fast)
    if not fast.kinds.size + 1 == len(args) <= FAST_ARGS:
        raise ValueError(f"{command} is not the syntax of {len(args)} arguments")
    call.command = fast
    call.shape = fast.shape
    call.copies = fast.copies
    call.extended = True
    call.is_inspected = True
    call.keys = 0
    for i in range(fast.kinds.size):
        if fast.kinds.data[i] == b"k":
            call.key_at[call.keys] = <unsigned char>(i + 1)
            call.keys += 1
    return command


cdef int _describe(command, FastCommand *fast) except -1:
    """Fill `fast` from a `FastSyntax`, except for the options. `fast` borrows its strings."""
    cdef bytes name = command.name
    cdef bytes kinds = command.kinds
    fast.name = _word(name)
    fast.text = <PyObject *>name
    fast.kinds = _word(kinds)
    fast.repeats = command.repeats
    fast.shape = command.form
    fast.copies = command.copies
    fast.returns = command.returns
    fast.open = command.open
    fast.whole = command.whole
    bounded = command.bounded
    fast.bounded = <PyObject *>bounded
    fast.has_value = b"v" in kinds
    fast.values = command.values
    fast.rights = rights_of(command)
    return 0


cdef bint is_named(Measure measure, const unsigned char *data, bytes name) noexcept:
    """Return whether a measured command, in any case, has this upper-case name."""
    return _is_word(Word(data + measure.offsets[0], measure.sizes[0]), _word(name))


cdef bint _read_range(Measure measure, const unsigned char *data, Call *call) noexcept:
    """Put start and end of a GETRANGE into its reply shape; return whether they fit."""
    cdef int64_t start = 0
    cdef int64_t end = 0
    # `find` has checked that both arguments are integers.
    read_number(data + measure.offsets[2], measure.sizes[2], &start)
    read_number(data + measure.offsets[3], measure.sizes[3], &end)
    call.shape = eraft_range_shape(_range, start, end)
    return -_range_limit <= start < _range_limit and -_range_limit <= end < _range_limit


cdef bint _read_options(Measure measure, const unsigned char *data, Call *call) noexcept:
    """Return whether the remaining arguments are compatible options; note them in `call`."""
    cdef const FastCommand *fast = call.command
    cdef const Option *option
    cdef Py_ssize_t pos = fast.kinds.size + 1
    cdef uint64_t seen = 0
    cdef int i
    while pos < measure.args:
        for i in range(fast.option_count):
            option = &fast.options[i]
            if _is_word(Word(data + measure.offsets[pos], measure.sizes[pos]), option.word):
                break
        else:
            return False
        pos += 1
        if seen & option.excludes:
            return False
        seen |= <uint64_t>1 << i
        call.copies |= option.copies
        if option.value:
            if pos == measure.args or not _fits(
                option.value, data + measure.offsets[pos], measure.sizes[pos]
            ):
                return False
            pos += 1
        else:
            call.extended = True
    return True


cdef inline bint _begins(const unsigned char *key, Py_ssize_t size, bytes prefix) noexcept:
    cdef Word word = _word(prefix)
    return word.size <= size and memcmp(word.data, key, <size_t>word.size) == 0


cdef inline Word _word(bytes text) noexcept:
    return Word(<const unsigned char *>PyBytes_AS_STRING(text), PyBytes_GET_SIZE(text))


cdef inline unsigned int _hash(Word word) noexcept:
    """Return the chain of a name, whatever its case, in the hash table."""
    cdef unsigned int first = word.data[0] & 0xDF
    cdef unsigned int last = word.data[word.size - 1] & 0xDF
    return (first * 5 + last * 11 + <unsigned int>word.size * 37) % HEADS


cdef inline bint _is_word(Word word, Word upper) noexcept:
    cdef Py_ssize_t i
    cdef unsigned char byte
    if word.size != upper.size:
        return False
    for i in range(word.size):
        byte = word.data[i]
        if 97 <= byte <= 122:
            byte -= 32
        if byte != upper.data[i]:
            return False
    return True


cdef bint _is_fraction(const unsigned char *text, Py_ssize_t size) noexcept:
    """Whether a text is digits, perhaps behind a minus, and with at most one point between two."""
    cdef Py_ssize_t first = 1 if size > 0 and text[0] == b"-" else 0
    cdef Py_ssize_t i
    cdef bint has_point = False
    for i in range(first, size):
        if text[i] == b"." and first < i < size - 1 and not has_point:
            has_point = True
        elif not b"0" <= text[i] <= b"9":
            return False
    return size > first


cdef inline bint _fits(unsigned char kind, const unsigned char *arg, Py_ssize_t size) noexcept:
    """Whether an argument is of that kind: see `FastSyntax`."""
    cdef int64_t number = 0
    if kind == b"v":
        return True
    if kind == b"k":
        return size <= _key_limit_bytes
    if kind == b"t":
        return size <= 15 and read_number(arg, size, &number) and number > 0
    if kind == b"o":
        return size <= 9 and read_number(arg, size, &number) and number >= 0
    if kind == b"f":
        return size <= 32 and _is_fraction(arg, size)
    if kind == b"b":
        return size == 1 and (arg[0] == b"0" or arg[0] == b"1")
    # The remaining kind is `i`, whose 18 digits do not include the sign.
    if size > 0 and arg[0] == b"-":
        return size <= 19 and read_number(arg, size, &number)
    return size <= 18 and read_number(arg, size, &number)
