"""Reply values, and how they are written in RESP2 and RESP3.

| value | RESP2 | RESP3 |
|-|-|-|
| Simple, ReplyError | `+`, `-` | `+`, `-` |
| bytes | `$` | `$` |
| Verbatim | `$` | `=`, marked as plain text |
| int | `:` | `:` |
| None | `$-1` | `_` |
| NO_ARRAY | `*-1` | `_` |
| list, tuple | `*` | `*` |
| dict | `*`, names and values in turn | `%` |
| Set | `*` | `~` |
| Pairs | `*`, the items of all pairs in turn | `*` of pairs |
| NamedPairs | `*` of pairs | `%` |
| bool | `:1`, `:0` | `#t`, `#f` |
| float | `$` | `,` |
"""

from collections.abc import Collection, Sequence
from typing import Any, Final, TypeAlias

from eraft._pure.wire.doubles import double_text

__all__ = [
    "NO_ARRAY",
    "OK",
    "NamedPairs",
    "Pairs",
    "Reply",
    "ReplyError",
    "Set",
    "Simple",
    "Verbatim",
    "encode",
    "encode_command",
    "encode_null",
    "encode_one",
]


class Simple(bytes):
    """A simple string reply; without line breaks."""

    __slots__ = ()


class ReplyError(bytes):
    """An error reply: code and text. Line breaks in it are sent as blanks."""

    __slots__ = ()


class Verbatim(bytes):
    """Text for people, of any number of lines."""

    __slots__ = ()


class Set(list[Any]):
    """The members of a set."""

    __slots__ = ()


class Pairs(list[Any]):
    """Pairs that RESP2 sends as one flat array, such as members with their scores."""

    __slots__ = ()


class NamedPairs(list[Any]):
    """Pairs that RESP3 sends as a map, such as keys with their entries. A name may repeat."""

    __slots__ = ()


Reply: TypeAlias = Any
"""Any value of the table above; containers hold further replies."""

OK: Final = Simple(b"OK")
NO_ARRAY: Final = type("NoArray", (), {"__slots__": ()})()
"""The null reply of a command that otherwise returns an array."""

_ONE_LINE = bytes.maketrans(b"\r\n", b"  ")
_OK_LINE = b"+OK\r\n"
_NULLS = {2: b"$-1\r\n", 3: b"_\r\n"}
_BOOLS = {2: (b":0\r\n", b":1\r\n"), 3: (b"#f\r\n", b"#t\r\n")}


def encode(replies: Sequence[Reply], start: int, stop: int, protocol: int) -> bytes:
    """Return `replies[start:stop]`, encoded in RESP2 or RESP3.

    Raises:
        TypeError: a value that is not a reply.
        ValueError: a range outside the replies, or an unknown protocol.
    """
    if not 0 <= start <= stop <= len(replies):
        raise ValueError(f"replies {start} to {stop} of {len(replies)}")
    # This raises for an unknown protocol.
    encode_null(protocol)
    if stop - start == 1:
        reply = replies[start]
        return _OK_LINE if reply is OK else _encode(reply, protocol)
    return b"".join(
        [_OK_LINE if reply is OK else _encode(reply, protocol) for reply in replies[start:stop]]
    )


def encode_one(reply: Reply, protocol: int) -> bytes:
    """Return a single reply, encoded in RESP2 or RESP3."""
    return encode([reply], 0, 1, protocol)


def encode_command(args: list[bytes]) -> bytes:
    """Return a command as a client sends it, and as the log keeps it."""
    return _encode_list(args, 2)


def encode_null(protocol: int) -> bytes:
    """Return the null of the protocol; ValueError if there is no such protocol."""
    null = _NULLS.get(protocol)
    if null is None:
        raise ValueError(f"protocol {protocol}: must be 2 or 3")
    return null


def _encode(reply: Reply, protocol: int) -> bytes:
    if type(reply) is bytes:
        return b"$%d\r\n%b\r\n" % (len(reply), reply)
    if type(reply) is int:
        return b":%d\r\n" % reply
    if reply is None:
        return _NULLS[protocol]
    if isinstance(reply, Simple):
        return b"+%b\r\n" % reply
    if isinstance(reply, ReplyError):
        return b"-%b\r\n" % reply.translate(_ONE_LINE)
    if isinstance(reply, (list, tuple)):
        return _encode_list(reply, protocol)
    if isinstance(reply, dict):
        return _encode_flat(reply.items(), is_map=protocol == 3, protocol=protocol)
    if isinstance(reply, bool):
        return _BOOLS[protocol][reply]
    if isinstance(reply, int):
        return b":%d\r\n" % reply
    if isinstance(reply, float):
        text = double_text(reply)
        return b",%b\r\n" % text if protocol == 3 else _encode(text, protocol)
    if isinstance(reply, Verbatim) and protocol == 3:
        return b"=%d\r\ntxt:%b\r\n" % (len(reply) + 4, reply)
    if isinstance(reply, bytes):
        return b"$%d\r\n%b\r\n" % (len(reply), reply)
    if reply is NO_ARRAY:
        return b"*-1\r\n" if protocol == 2 else _NULLS[protocol]
    raise TypeError(f"not a reply: {type(reply).__name__}")


def _encode_list(reply: Sequence[Reply], protocol: int) -> bytes:
    # RESP3 sends `NamedPairs` as a map, and RESP2 sends `Pairs` as one flat array. In the other
    # protocol, each of them is an ordinary array of pairs.
    if type(reply) is (NamedPairs if protocol == 3 else Pairs):
        return _encode_flat(reply, is_map=protocol == 3, protocol=protocol)
    mark = b"~" if type(reply) is Set and protocol == 3 else b"*"
    parts = [b"%b%d\r\n" % (mark, len(reply)), *[_encode(item, protocol) for item in reply]]
    return b"".join(parts)


def _encode_flat(pairs: Collection[tuple[Reply, Reply]], *, is_map: bool, protocol: int) -> bytes:
    parts = [b"%%%d\r\n" % len(pairs) if is_map else b"*%d\r\n" % (2 * len(pairs))]
    for name, value in pairs:
        parts += (_encode(name, protocol), _encode(value, protocol))
    return b"".join(parts)
