"""Fuzz target for the payloads of RESTORE and FUNCTION RESTORE, with CRC-64 and LZF."""

from collections.abc import Callable
from itertools import islice
from typing import Final

from eraft import limits
from eraft._core.kv import bulk_ops as compiled
from eraft._pure.kv import bulk_ops as pure
from eraft.shardkv.rdb.dump_format import encode, sealed
from tests.fuzz.inputs import Target, steps
from tests.fuzz.oracle import Raised, invoke, same
from tests.fuzz.twins import both

_VALUES: Final = both("eraft.shardkv.rdb.dump_format")
_FUNCTIONS: Final = both("eraft.node.scripts.function_dumps")


def _restore(payload: bytes) -> None:
    same(_FUNCTIONS, invoke, "load", payload, errors=("CommandError",))
    intact = same(_VALUES, invoke, "is_intact", payload)
    if not intact or same(_VALUES, invoke, "size_of", payload) > limits.VALUE_SIZE_BYTES:
        return
    value = same(_VALUES, invoke, "load", payload, errors=("ProtocolError",))
    if not isinstance(value, Raised):
        _round_trip(value)


def _round_trip(value: bytes) -> None:
    assert same(_VALUES, invoke, "load", same(_VALUES, invoke, "dump", value)) == value


def _decompress(data: bytes) -> None:
    size_bytes = _decompressed_bytes(data)
    for size in (size_bytes, size_bytes // 2):
        same((compiled, pure), invoke, "decompress", data, size, errors=("ValueError",))


def _decompressed_bytes(data: bytes) -> int:
    """Return the size that LZF data claims. With any other size, both twins refuse it."""
    size_bytes, rest = 0, iter(data)
    for head in rest:
        length = head >> 5
        if length:
            size_bytes += length + 2 + (next(rest, 0) if length == 7 else 0)
            next(rest, 0)
        else:
            size_bytes += len(bytes(islice(rest, head + 1)))
    return size_bytes


_ACTIONS: Final[dict[bytes, Callable[[bytes], None]]] = {
    b"r": _restore,
    b"s": lambda data: _restore(sealed(data)),
    b"d": _round_trip,
    b"z": _decompress,
}


def check(data: bytes) -> None:
    for action, argument in steps(data, _ACTIONS):
        action(argument)


_LZF: Final = b"\x01ab\x20\x01\xe0\x10\x01\x00c"
"""31 bytes: literals, a short and a long repetition, a literal."""
_STRINGS: Final = [
    *(encode(value) for value in (b"", b"text", b"-7", b"300", b"70000", b"x" * 70)),
    b"\x80\0\0\0\1a",
    b"\x81\0\0\0\0\0\0\0\1a",
    b"\xc3\x0a\x1f" + _LZF,
]

TARGET: Final = Target(
    check,
    [
        *(b"|~s\0" + string for string in _STRINGS),
        b"|~s" + b"".join(b"\xf5" + string for string in _STRINGS),
        b"|~r" + sealed(b"\0\1a"),
        b"|~d-128|~d2147483648",
        b"|~z" + _LZF,
    ],
)
