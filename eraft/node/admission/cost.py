"""The cost of a write for each replica: its bytes, and the old values that it copies.

A short command can copy a value of limits.VALUE_SIZE_BYTES, or add numbers of thousands of digits.
So the leader estimates the cost of a write before the write goes into an entry, which every replica
has to apply. An estimate only paces the work: no effect and no reply depends on it.

`ExpensiveWrites` calls these functions, and passes in callbacks that look at the rows. A command in
`INTERNAL` wraps others, as a logged transaction does. "RO" and "OW" are Redis's flags for a key
that a command only reads, or overwrites.

A *paged* string is a large one that is stored in pages. The optional facts of a `CommandSpec`, such
as `elements` and `work`, are functions that a command declares for these estimates.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import TypeAlias

from eraft import limits
from eraft.shardkv.command_table.fast_commands import has_short_reply
from eraft.shardkv.command_table.specs import ALL_COMMANDS, INTERNAL, CommandSpec, Kind
from eraft.shardkv.command_table.validation import keys_of, keys_with_use
from eraft.shardkv.transactions import WITHOUT_ROWS, parts

SizeOf: TypeAlias = Callable[[bytes], int]
"""Returns the size of a key's value. For a collection, that is the largest size that an element can
have. It is called only if the size matters."""
CountOf: TypeAlias = Callable[[bytes], int]
"""Returns the number of a key's elements."""


IsPaged: TypeAlias = Callable[[bytes], bool]
"""Returns whether a key has a paged string."""


def _none(_key: bytes) -> bool:
    return False


def _one(_key: bytes) -> int:
    return 1


def estimate(
    args: list[bytes], size_of: SizeOf, count_of: CountOf = _one, is_paged: IsPaged = _none
) -> int:
    """Return what an admitted write costs each replica, in bytes.

    Work on many elements is spread over several turns anyway. So elements count only with the room
    that they take in the reply.
    """
    if args[0] in INTERNAL:
        cost_bytes, _ = _estimate_transaction(args, size_of, count_of, is_paged)
        return max(cost_bytes, sum(map(len, args)))
    spec = ALL_COMMANDS[args[0]]
    own_bytes = sum(map(len, args))
    # A write into a paged string changes only a page. The string's growth counts too, so that later
    # replies get room.
    if spec.in_place and is_paged(args[1]):
        return own_bytes + limits.PAGE_BYTES + max(_reach(spec, args) - size_of(args[1]), 0)
    if spec.elements is not None:
        count = spec.elements(args)
        keys = keys_of(spec, args)
        elements_bytes = sum(min(count, max(count_of(key), 1)) * size_of(key) for key in keys)
        return own_bytes + min(elements_bytes, limits.ELEMENTS_REPLY_BYTES)
    if spec.kind is Kind.READ:  # its reply may have the values
        keys = [key for key, use in keys_with_use(spec, args) if "access" in use]
        own_bytes += sum(map(size_of, keys))
    if spec.work is not None:
        values, _ = spec.syntax.read(args)
        return own_bytes + spec.work(_old_bytes(spec, args, size_of), *values)
    if not spec.copies_value(args):
        return own_bytes
    return own_bytes + _new_bytes(spec, args, size_of) + _page_bytes(spec, args, size_of, count_of)


def count_values(args: list[bytes]) -> int:
    """Return how many values the reply to an admitted write or transaction can have."""
    if args[0] in INTERNAL:
        return sum(count_values(part) for part in parts(args) if part[0] not in WITHOUT_ROWS)
    spec = ALL_COMMANDS[args[0]]
    if spec.kind is Kind.READ:
        return len(keys_of(spec, args))
    return 0 if has_short_reply(spec, args) else 1


def sizes_of_all(args: list[bytes], size_of: SizeOf) -> Iterable[tuple[bytes, int]]:
    """Return each key that a write or a transaction sets, and how large its value can become."""
    if args[0] in INTERNAL:
        _, sizes = _estimate_transaction(args, size_of)
        return sizes.items()
    return sizes_after(args, size_of)


def replaced_keys(args: list[bytes]) -> Iterator[bytes]:
    """Yield each key at which a write or a transaction may replace a paged string."""
    for part in parts(args) if args[0] in INTERNAL else [args]:
        if part[0] not in WITHOUT_ROWS and not (spec := ALL_COMMANDS[part[0]]).in_place:
            yield from (key for key, use in keys_with_use(spec, part) if "RO" not in use)


def filled_keys(args: list[bytes]) -> Iterator[tuple[bytes, list[bytes]]]:
    """Yield each key that a write or transaction fills from others, and those source keys.

    RENAME is such a write.
    """
    for part in parts(args) if args[0] in INTERNAL else [args]:
        if part[0] not in WITHOUT_ROWS and ALL_COMMANDS[part[0]].fills_key:
            uses = list(keys_with_use(ALL_COMMANDS[part[0]], part))
            if sources := [key for key, use in uses if "OW" not in use]:
                yield from ((key, sources) for key, use in uses if "OW" in use)


def _estimate_transaction(
    args: list[bytes], size_of: SizeOf, count_of: CountOf = _one, is_paged: IsPaged = _none
) -> tuple[int, dict[bytes, int]]:
    """Return what a transaction costs, and the largest sizes of its values afterwards.

    A command may copy a value that an earlier command of the transaction has made.
    """
    sizes: dict[bytes, int] = {}

    def size_now(key: bytes) -> int:
        return sizes[key] if key in sizes else size_of(key)

    cost_bytes = 0
    for part in parts(args):
        # Above this cost the transaction is expensive whatever follows, so the rest is skipped.
        if part[0] not in WITHOUT_ROWS and cost_bytes <= limits.TRANSACTION_WORK_BYTES:
            cost_bytes += estimate(part, size_now, count_of, is_paged)
            sizes.update(sizes_after(part, size_now))
    return cost_bytes, sizes


def sizes_after(args: list[bytes], size_of: SizeOf) -> Iterator[tuple[bytes, int]]:
    """Yield each key that a write sets, and the largest size that its value can have afterwards.

    A collection may already have elements that are larger than the whole command.
    """
    spec = ALL_COMMANDS[args[0]]
    # The arguments are pairs of key and value, as in MSET.
    if spec.key_step > 1:
        yield from zip(args[1::2], map(len, args[2::2]), strict=True)
        return
    # The collection keeps its elements, or gets them from the command's other keys.
    if spec.on_collections:
        size_bytes = max(sum(map(len, args)), *map(size_of, keys_of(spec, args)))
    else:
        size_bytes = _new_bytes(spec, args, size_of)
    for key, use in keys_with_use(spec, args):
        if "update" in use or "insert" in use:
            yield key, size_bytes


def _old_bytes(spec: CommandSpec, args: list[bytes], size_of: SizeOf) -> int:
    """Return the size of all values that a write can read."""
    return sum(size_of(key) for key, use in keys_with_use(spec, args) if "OW" not in use)


def _page_bytes(spec: CommandSpec, args: list[bytes], size_of: SizeOf, count_of: CountOf) -> int:
    """Return the size of the elements, beyond the first, that a write such as COPY duplicates."""
    sources = [key for key, use in keys_with_use(spec, args) if "RO" in use]
    size_bytes = sum(max(count_of(key) - 1, 0) * size_of(key) for key in sources)
    return min(size_bytes, limits.EXPENSIVE_WRITE_BYTES)


def _new_bytes(spec: CommandSpec, args: list[bytes], size_of: SizeOf) -> int:
    """Return the largest size that a value can have after a write."""
    size_bytes = sum(map(len, args))
    if spec.copies_value(args):
        size_bytes += _old_bytes(spec, args, size_of)
    return max(size_bytes, _reach(spec, args))


def _reach(spec: CommandSpec, args: list[bytes]) -> int:
    """Return the size to which a write such as SETRANGE extends a value, up to a reply's limit."""
    if spec.reaches is None:
        return 0
    values, _ = spec.syntax.read(args)
    return min(spec.reaches(*values), limits.REPLY_SIZE_BYTES)
