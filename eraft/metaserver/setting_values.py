"""Parsers for the values of CONFIG SET, with the errors of Redis.

A parser (`Read`) checks the bytes that a client has sent, and returns them in the form that CONFIG
GET shows. The cluster's settings (`cluster_settings.py`) and those of a node
(`node/commands/settings.py`) name their parsers.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, TypeAlias

from eraft import limits, schema
from eraft._impl import primitives
from eraft.errors import ProtocolError

_MEMORY: Final = re.compile(rb"(\d{1,19})(|b|k|kb|m|mb|g|gb)", re.IGNORECASE)
_UNITS: Final = {
    b"": 1,
    b"b": 1,
    b"k": 1000,
    b"kb": 1024,
    b"m": 1000**2,
    b"mb": 1024**2,
    b"g": 1000**3,
    b"gb": 1024**3,
}


class InvalidValue(Exception):
    """An invalid value for a setting. Its argument is the reason, as bytes."""


Read: TypeAlias = Callable[[bytes], bytes]
"""Returns a value as CONFIG GET shows it; raises InvalidValue."""


def number(low: int = 0, high: int = schema.U63, *, memory: bool = False) -> Read:
    """Return a parser of integers within these bounds. With `memory`, they may have a unit."""

    def read(value: bytes) -> bytes:
        if memory:
            match = _MEMORY.fullmatch(value)
            if match is None:
                raise InvalidValue(b"argument must be a memory value")
            found = int(match[1]) * _UNITS[match[2].lower()]
        else:
            parsed = primitives.parse_int(value)
            if parsed is None:
                raise InvalidValue(b"argument couldn't be parsed into an integer")
            found = parsed
        if not low <= found <= high:
            raise InvalidValue(b"argument must be between %d and %d inclusive" % (low, high))
        return b"%d" % found

    return read


def yes_or_no(value: bytes) -> bytes:
    """Read `yes` or `no`."""
    if value.lower() not in (b"yes", b"no"):
        raise InvalidValue(b"argument must be 'yes' or 'no'")
    return value.lower()


def shown(value: object) -> str:
    """Return a value as CONFIG GET shows it."""
    return ("yes" if value else "no") if isinstance(value, bool) else str(value)


def one_of(*words: bytes) -> Read:
    """Return a parser that takes one of these words, in any case."""

    def read(value: bytes) -> bytes:
        if value.lower() not in words:
            raise InvalidValue(b"argument(s) must be one of the following: " + b", ".join(words))
        return value.lower()

    return read


def names(value: bytes) -> bytes:
    """Read names with commas or spaces between them; they are shown with commas."""
    found = dict.fromkeys(value.replace(b",", b" ").split())
    if len(found) > limits.SETTING_NAMES:
        raise InvalidValue(b"at most %d names can be given" % limits.SETTING_NAMES)
    try:
        return ",".join(schema.name(it.decode("latin-1"), "a name") for it in found).encode()
    except ProtocolError:
        text = b"a name has at most %d letters, digits and _.:-" % limits.NAME_CHARS
        raise InvalidValue(text) from None


def split_names(value: str) -> list[str]:
    """Return the names in a value that `names` has read."""
    return value.split(",") if value else []


def output_limits(limit_bytes: int) -> Read:
    """Return the parser of `client-output-buffer-limit`.

    Each class of clients has a hard limit, a soft limit and soft seconds. The limit of `normal`
    clients is fixed at `limit_bytes`. The value that earlier releases had is accepted too, and is
    read as `limit_bytes`. eraft has no clients of the class `replica`, so any limit is accepted for
    that class.
    """
    normal = b"%d 0 0" % limit_bytes
    former = b"%d 0 0" % limits.CLIENT_OUTPUT_BYTES
    size = number(memory=True)
    seconds = number()
    pubsub = limits.SUBSCRIBER_OUTPUT_BYTES, limits.SUBSCRIBER_SOFT_BYTES, limits.SUBSCRIBER_SOFT_S

    def read(value: bytes) -> bytes:
        words = value.lower().split(None, 12)  # three classes, with four words each
        if len(words) % 4:
            raise InvalidValue(b"Wrong number of arguments in buffer limit configuration.")
        found = {b"normal": normal, b"slave": b"0 0 0", b"pubsub": b"%d %d %d" % pubsub}
        for index in range(0, len(words), 4):
            name = b"slave" if words[index] == b"replica" else words[index]
            if name not in found:
                raise InvalidValue(b"Invalid client class specified in buffer limit configuration.")
            hard, soft, late = words[index + 1 : index + 4]
            try:
                found[name] = b"%b %b %b" % (size(hard), size(soft), seconds(late))
            except InvalidValue:
                text = b"Error in hard, soft or soft_seconds setting in buffer limit configuration."
                raise InvalidValue(text) from None
        if found[b"normal"] not in (normal, former):
            raise InvalidValue(b"each client's replies may take %d bytes" % limit_bytes)
        found[b"normal"] = normal
        return b" ".join(b"%b %b" % it for it in found.items())

    return read
