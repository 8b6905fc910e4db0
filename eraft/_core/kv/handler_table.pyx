"""The table of compiled handlers, and the readers of their arguments.

A compiled handler executes one command without the interpreter. The `*_handlers` modules call
`register` when they are imported. `apply` looks handlers up for logged commands, `connection_input`
and `relayed` for reads, and `fast_calls` for scripts. Commands without a handler fall back to
`cursor_view`.

A handler gets the cursor and the command's arguments, with the name as `args[0]`, and returns the
reply. If it is registered as `keyed`, the cursor is already at `args[1]`. It must make the same
changes as the command's declared function, in the same order, because the digest covers them. For
errors and rare cases it raises `SlowPath`, before it changes anything.
"""

from cpython.mem cimport PyMem_Malloc
from libc.stdint cimport INT64_MAX, int64_t, uint64_t
from libc.string cimport memcmp, memcpy

from eraft._core.kv.row_codec cimport Bulk

from eraft._core.kv.key_cursor import SlowPath

cdef enum:
    CHAIN_BITS = 10
    CHAINS = 1 << CHAIN_BITS
    WORD_BYTES = 8
    ZERO = 48
    ANY_COUNT = -1
    INTEGER_DIGITS = 18

cdef const Command *_chains[CHAINS]
cdef dict _names = {}  # keeps the bytes that the table points to
NAMES = _names.keys()
cdef list _fallback_names = []


cdef inline uint64_t _head(const unsigned char *name, Py_ssize_t size) noexcept:
    """Return the first 8 bytes of a name as one number. 8 bytes must be readable at `name`."""
    cdef uint64_t head
    memcpy(&head, name, WORD_BYTES)
    return head if size >= WORD_BYTES else head & ((1ULL << 8 * size) - 1)


cdef inline const Command **_chain(uint64_t head) noexcept:
    """Return the chain of the hash table for a name's first bytes, by Fibonacci hashing."""
    return &_chains[head * 0x9E3779B97F4A7C15ULL >> 64 - CHAIN_BITS]


cdef inline const Command *_named(const unsigned char *name, Py_ssize_t size, int count) noexcept:
    """Return the first handler of a name that takes `count` arguments; ANY_COUNT matches all."""
    cdef uint64_t head = _head(name, size)
    cdef const Command *command = _chain(head)[0]
    while command != NULL and not (
        command.head == head and command.name.size == size
        and (command.min_args <= count <= command.max_args or count == ANY_COUNT)
        and (size <= WORD_BYTES or memcmp(command.name.data, name, <size_t>size) == 0)
    ):
        command = command.next
    return command


cdef const Command *find_command(const Bulk *args, int count) noexcept:
    """Return the command that has a handler for these arguments, NULL if there is none.

    The arguments must come from `read_args`. That ensures a second argument behind the name, so
    `_head` can read 8 bytes even of a shorter name.
    """
    return _named(args[0].data, args[0].size, count)


cdef int register(
    bytes name, int min_args, int max_args, Handler function, bint keyed=True
) except -1:
    """Add a handler, with the numbers of arguments that it takes, the name included."""
    cdef Command *command
    if name in _names:
        raise ValueError(f"{name} has a handler already")
    _names[name] = name + bytes(WORD_BYTES)
    command = _new_command(_names[name], min_args, max_args, function, keyed)
    command.next = _chain(command.head)[0]
    _chain(command.head)[0] = command
    return 0


cdef int register_fallback(bytes name, int min_args, int max_args, Handler function) except -1:
    """Add a handler that is chosen only if no other fits. It has to move the cursor itself."""
    cdef bytes padded = name + bytes(WORD_BYTES)
    cdef Command *command = _new_command(padded, min_args, max_args, function, False)
    cdef const Command **link = _chain(command.head)
    _fallback_names.append(padded)
    while link[0] != NULL:
        link = &(<Command *>link[0]).next
    link[0] = command
    return 0


cdef Command *_new_command(
    bytes padded, int min_args, int max_args, Handler function, bint keyed
) except NULL:
    cdef Command *command = <Command *>PyMem_Malloc(sizeof(Command))
    if command == NULL:
        raise MemoryError
    command.name.data = padded
    command.name.size = len(padded) - WORD_BYTES
    command.head = _head(padded, command.name.size)
    command.min_args = min_args
    command.max_args = max_args
    command.function = function
    command.keyed = keyed
    command.next = NULL
    return command


def alias(bytes name not None, bytes original not None):
    """Give a command the handler of another one."""
    cdef const Command *command = _named(_names[original], len(original), ANY_COUNT)
    register(name, command.min_args, command.max_args, command.function, command.keyed)


cdef uint64_t read_positive(const Bulk *text, Py_ssize_t digits) except 0:
    """Parse a number from 1 to 2**63-1 with at most `digits` digits; otherwise raise SlowPath."""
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
    """Parse an integer of at most 18 digits, or raise SlowPath. A sum of two cannot overflow."""
    cdef Bulk digits = text[0]
    cdef bint negative = text.size > 1 and text.data[0] == b"-"
    if text.size == 1 and text.data[0] == ZERO:
        return 0
    if negative:
        digits.data += 1
        digits.size -= 1
    cdef int64_t number = <int64_t>read_positive(&digits, INTEGER_DIGITS)
    return -number if negative else number
