"""The encoding of replies that are cached in rows or sent between nodes.

A decoded reply must look like the original to clients of both RESP2 and RESP3. So the encoding is
RESP3, except where that loses a difference that RESP2 shows: NO_ARRAY is `*-1`, `Pairs` begin with
`&`, and `NamedPairs` with `@`. A double has 17 significant digits, whatever clients get: digests
cover cached replies, and their sizes decide what an entry does.
"""

from collections.abc import Callable, Mapping
from typing import Final

from eraft._pure.wire import reply as resp
from eraft.errors import ProtocolError

__all__ = ["decode", "encode", "weight"]

# The weights: of the header of a string or a container, of any other value, and of an error.
_HEADER_BYTES = 8
_OTHER_BYTES = 32
_ERROR_BYTES = 256
_NO_ARRAY: Final = b"*-1\r\n"
_LINES: Final[Mapping[bytes, Callable[[bytes], resp.Reply]]] = {
    b"+": resp.Simple,
    b"-": resp.ReplyError,
    b":": int,
    b",": float,
    b"#": {b"t": True, b"f": False}.__getitem__,
    b"_": {b"": None}.__getitem__,
}
"""By their first byte: the replies that are a single line."""
_LISTS: Final[Mapping[bytes, type[list[resp.Reply]]]] = {
    b"*": list,
    b"~": resp.Set,
    b"&": resp.Pairs,
    b"@": resp.NamedPairs,
}
"""By their first byte: the kinds of lists."""
_MARKS: Final[Mapping[type, bytes]] = {kind: mark for mark, kind in _LISTS.items()}


def encode(reply: resp.Reply) -> bytes:
    """Return a reply in the form in which it is cached."""
    if reply is resp.NO_ARRAY:
        return _NO_ARRAY
    if isinstance(reply, (list, tuple)):
        mark = _MARKS.get(type(reply), b"*")
        return b"%b%d\r\n%b" % (mark, len(reply), b"".join(map(encode, reply)))
    if isinstance(reply, dict):
        items = [encode(item) for pair in reply.items() for item in pair]
        return b"%%%d\r\n%b" % (len(reply), b"".join(items))
    return b",%.17g\r\n" % reply if isinstance(reply, float) else resp.encode_one(reply, 3)


def weight(reply: object) -> int:
    """Return the room that a reply takes, in bytes. Logs depend on it, so it must never change.

    It is within a thousandth of the encoded size, or above it. That size itself would not do:
    releases may correct the text of an error, or the format of a score.
    """
    if isinstance(reply, bytes):
        return _ERROR_BYTES if type(reply) is resp.ReplyError else _HEADER_BYTES + len(reply)
    if isinstance(reply, dict):
        reply = [*reply, *reply.values()]
    if isinstance(reply, (list, tuple)):
        return _HEADER_BYTES + sum(map(weight, reply))
    return _OTHER_BYTES


def decode(kept: bytes) -> resp.Reply:
    """Return the reply that `encode` was given; ProtocolError if there is none."""
    try:
        reply, end = _read(kept, 0)
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise ProtocolError(f"a kept reply: {type(error).__name__}: {error}") from None
    if end != len(kept):
        raise ProtocolError(f"a kept reply: it ends at byte {end} of {len(kept)}")
    return reply


def _read(kept: bytes, start: int) -> tuple[resp.Reply, int]:
    """Return the reply at `start`, and where it ends."""
    pos = kept.index(b"\r\n", start) + 2
    mark = kept[start : start + 1]
    line = kept[start + 1 : pos - 2]
    if mark in _LINES:
        return _LINES[mark](line), pos
    if kept.startswith(_NO_ARRAY, start):
        return resp.NO_ARRAY, pos
    count = int(line)
    if line != b"%d" % abs(count):
        raise ValueError(f"no length is {line[:20]!r}")
    if mark == b"$" or mark == b"=":
        end = pos + count
        if kept[end : end + 2] != b"\r\n":
            raise ValueError(f"no text of {count} bytes is at byte {pos}")
        text = kept[pos:end]
        return (text if mark == b"$" else resp.Verbatim(text.removeprefix(b"txt:"))), end + 2
    if mark not in _LISTS and mark != b"%":
        raise ValueError(f"no reply begins with {mark!r}")
    items = []
    for _ in range(count if mark in _LISTS else 2 * count):
        item, pos = _read(kept, pos)
        items.append(item)
    if mark in (b"&", b"@"):
        items = [(first, second) for first, second in items]
    if mark in _LISTS:
        return _LISTS[mark](items), pos
    return dict(zip(items[::2], items[1::2], strict=True)), pos
