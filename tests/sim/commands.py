"""Commands for the operations of a history, and the results that their replies stand for.

The two keys of a pair are only written together and read together. So they are one register, and
the checker need not know commands on several keys. A reply in which the two differ proves that such
a command did not take effect at one moment.
"""

from __future__ import annotations

import re
from typing import TypeAlias

from tests.linear.checker import Operation
from tests.sim.check_state import Violation

Reply: TypeAlias = bytes | int | list["Reply"] | None

_LINE = re.compile(rb"([+:\-$*%,_>])([^\r]*)\r\n")
_OF_PAIRS = {"SET": b"MSET", "SETNX": b"MSETNX", "GET": b"MGET", "DEL": b"DEL"}
_OPTIONS = {"SETNX": b"NX", "SETXX": b"XX"}


class Refusal(bytes):
    """An error reply."""


def words_of(operation: Operation, key: bytes, lifetime: tuple[bytes, bytes]) -> list[bytes]:
    """Return the command for an operation on a key, which is `{...}` for a pair.

    `lifetime` is the option for a key with a time to live, and its argument.
    """
    name, value = operation.name, operation.value
    if key.startswith(b"{"):
        pair = (key + b"1", key + b"2")
        return [_OF_PAIRS[name], *((pair[0], value, pair[1], value) if value else pair)]
    match name:
        case "FLUSHALL" | "FLUSHSOME":
            return [b"FLUSHALL"]
        case "FLUSHDB":
            return [b"FLUSHDB"]
        case "GETRANGE":
            return [b"GETRANGE", key, b"0", b"-1"]
        case "SETPX":
            return [b"SET", key, value, *lifetime]
        case "SETNX" | "SETXX":
            return [b"SET", key, value, _OPTIONS[name]]
    return [name.encode(), key, *([value] if value else [])]


def in_transaction(name: str, args: list[bytes]) -> list[list[bytes]]:
    """Return the commands of a transaction that does what this command does to a pair."""
    if name == "SET":
        return [[b"SET", *args[1:3]], [b"SET", *args[3:5]]]
    return [[name.encode(), key] for key in args[1:]]


def result_of(operation: Operation, key: bytes, reply: Reply) -> Reply:
    """Return the operation's result from the reply: the value, or whether it took effect."""
    name = operation.name
    if operation.args:
        return reply
    if name == "DEL" and isinstance(reply, list):  # of a transaction
        reply = sum(reply)  # type: ignore[arg-type]
    if not key.startswith(b"{"):
        return int(reply is not None) if name in _OPTIONS else reply  # type: ignore[return-value]
    if name == "SET":
        return None
    if isinstance(reply, list):
        if len(reply) != 2 or reply[0] != reply[1]:
            raise Violation(f"atomic: keys that are only written together have {reply} in {key!r}")
        return reply[0]  # type: ignore[return-value]
    if name != "DEL":
        return reply
    if reply not in (0, 2):
        raise Violation(f"atomic: {reply!r} keys of the pair {key!r} were there, not both or none")
    return int(reply == 2)


def parse(data: bytes, start: int) -> tuple[Reply, int] | None:
    """Return the reply that begins at `start`, and its end; None if it is not complete yet."""
    line = _LINE.match(data, start)
    if line is None:
        return None
    kind, text = line.groups()
    end = line.end()
    match kind:
        case b"_":
            return None, end
        case b"+" | b",":
            return text, end
        case b"-":
            return Refusal(text), end
        case b":":
            return int(text), end
        case b"$":
            size = int(text)
            if size < 0:
                return None, end
            if len(data) < end + size + 2:
                return None
            return data[end : end + size], end + size + 2
    if text == b"-1":
        return None, end
    found: list[Reply] = []
    for _ in range(int(text) * (2 if kind == b"%" else 1)):
        item = parse(data, end)
        if item is None:
            return None
        found.append(item[0])
        end = item[1]
    return found, end
