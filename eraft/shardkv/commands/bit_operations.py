"""BITOP, which combines the bits of whole strings. Shorter strings are padded with zeros.

Plain strings are combined at once. If any input is paged, the result is paged too, and is computed
in slices.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from eraft import features, limits
from eraft._impl import bulk_ops
from eraft.shardkv.command_table.arguments import new_form
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.commands.bits import SLICE_BYTES
from eraft.shardkv.commands.many_keys import to_read
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error, limit_error
from eraft.shardkv.types.collection import count_steps
from eraft.shardkv.types.keyspace import Data, Reply
from eraft.shardkv.types.strings import PagedString, is_paged

_ONE_SOURCE: Final = error(b"BITOP NOT must be called with a single source key.")
_TOO_LONG: Final = limit_error(
    b"BITOP takes values of at most %d bytes together" % limits.BITOP_BYTES
)
_and, _or, _xor = (partial(bulk_ops.combine_bits, it) for it in (b"AND", b"OR", b"XOR"))


def _without(value: bytes, other: bytes) -> bytes:
    return _xor([value, _and([value, other])])


def _in_one(values: list[bytes]) -> bytes:
    """Return the bits that are set in exactly one of the values."""
    once = twice = b""
    for value in sorted(values, key=len):  # so that a long one is not copied again and again
        twice = _or([twice, _and([once, value])])
        once = _or([once, value])
    return _xor([once, twice])


_FIRST_AND_OTHERS: Final[dict[bytes, Callable[[list[bytes]], bytes]]] = {
    b"DIFF": lambda values: _without(values[0], _or(values[1:])),
    b"DIFF1": lambda values: _without(_or(values[1:]), values[0]),
    b"ANDOR": lambda values: _and([values[0], _or(values[1:])]),
}
_OPERATIONS: Final[dict[bytes, Callable[[list[bytes]], bytes]]] = {
    b"AND": _and,
    b"OR": _or,
    b"XOR": _xor,
    b"NOT": lambda values: _xor([values[0], b"\xff" * len(values[0])]),
    b"ONE": _in_one,
    **_FIRST_AND_OTHERS,
}


def _operation(text: bytes) -> bytes:
    if text.upper() not in _OPERATIONS:
        raise CommandError(SYNTAX_ERROR)
    return text.upper()


def _check_sources(args: list[bytes]) -> None:
    word = args[1].upper()
    if word == b"NOT" and len(args) > 4:
        raise CommandError(_ONE_SOURCE)
    if word in _FIRST_AND_OTHERS and len(args) < 5:
        raise CommandError(error(b"BITOP %b must be called with at least two source keys." % word))


bitmap = CommandGroup("bitmap", "bitmap", {"operation": _operation})


@bitmap.write(
    "BITOP operation:operation destkey key [key ...]",
    "2.6.0",
    "Sets a key to AND, OR, XOR, NOT, DIFF, DIFF1, ANDOR or ONE of the bits of values",
    flags="denyoom",
    use="OW update, RO access",
    copies=True,
    work=lambda old_bytes, *_: min(old_bytes, limits.BITOP_BYTES),
    check=_check_sources,
    check_protocol=new_form(lambda args: args[1].upper() in (b"ONE", *_FIRST_AND_OTHERS)),
    protocol=features.COPYING_WRITES,
    differs=f"The input strings may have {limits.BITOP_BYTES // limits.MIB} MiB in total."
    " Large strings that eraft has [split into pages](types.md#large-strings) do not"
    " count toward this limit.",
)
def bitop(data: Data, operation: bytes, destkey: bytes, keys: list[bytes]) -> Reply:
    heads = {key: head for key in to_read(data, keys) if (head := data.string_head(key))}
    paged = {key for key in to_read(data, heads) if is_paged(data, key, heads[key])}
    if sum(heads[key][1] for key in keys if key in heads and key not in paged) > limits.BITOP_BYTES:
        return _TOO_LONG
    plain = {key: data.part(key, 0, heads[key][1]) for key in to_read(data, heads.keys() - paged)}
    combine = _OPERATIONS[operation]
    if not paged:
        return _store(data, destkey, combine([plain.get(key, b"") for key in keys]))
    stored = PagedString.replace(data, destkey).notifying(b"set")
    size_bytes = max(size for _, size in heads.values())
    # The slices of all keys are in memory together, so they get shorter with more keys.
    step = min(SLICE_BYTES, max(limits.BITOP_BYTES // len(keys), 1))

    def slice_of(key: bytes, start: int) -> bytes:
        end = start + step
        part = data.part(key, start, end) if key in paged else plain.get(key, b"")[start:end]
        count_steps(data, limits.LOOKUP_STEPS, len(part))
        return part

    for start in range(0, size_bytes, step):
        part = combine([slice_of(key, start) for key in to_read(data, keys)])
        # A paged string need not store zeros. The last slice is always written, to set the length.
        if start + step >= size_bytes or part != bytes(len(part)):
            stored.write(start, part)
    return size_bytes


def _store(data: Data, key: bytes, value: bytes) -> int:
    old = data.head(key)
    old_expiry_ms = 0 if old is None else old[0]
    if value:
        data.put(key, value, 0, old_expiry_ms)
        data.notify(b"set", key)
    elif old is not None:
        data.remove(key, old_expiry_ms)
        data.notify(b"del", key)
    return len(value)
