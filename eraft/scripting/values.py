"""Conversion of replies between Python and Lua, through a flat list of pairs (tag, value).

The value of a container is the number of its items, which follow it in the list. `values.lua` is
the other side, with the same tags. So only strings, numbers and booleans pass between the two
languages. Shared objects would be slow, and would have to be hidden from scripts.
"""

import math
from collections.abc import Iterator
from typing import Any, Final

from eraft._impl import resp
from eraft.scripting.script import Exceeded

SCALAR, NULL, LIST, MAP, STATUS, ERROR, DOUBLE, VERBATIM, BIG_NUMBER, SET = range(1, 11)

_INT64_MIN: Final = -(1 << 63)


def flatten(reply: resp.Reply, protocol: int, flat: list[Any], max_items: int) -> None:
    """Append a reply as a script sees it with that RESP version.

    Raises:
        Exceeded: it has too many items.
    """
    if type(reply) is bytes or type(reply) is int:
        flat += (SCALAR, reply)
    elif reply is None or reply is resp.NO_ARRAY:
        flat += (NULL, False)
    elif isinstance(reply, resp.Simple):
        flat += (STATUS, bytes(reply))
    elif isinstance(reply, resp.ReplyError):
        flat += (ERROR, bytes(reply))
    elif isinstance(reply, (list, tuple, dict)) and len(flat) + 2 * len(reply) > 2 * max_items:
        raise Exceeded(f"the reply of a command has more than {max_items} items")
    elif isinstance(reply, dict) or type(reply) is (
        resp.NamedPairs if protocol == 3 else resp.Pairs
    ):
        # RESP3 sends `NamedPairs` as a map, and RESP2 sends `Pairs` as one flat array.
        flat += (MAP, len(reply)) if protocol == 3 else (LIST, 2 * len(reply))
        for name, value in reply.items() if isinstance(reply, dict) else reply:
            flatten(name, protocol, flat, max_items)
            flatten(value, protocol, flat, max_items)
    elif isinstance(reply, (list, tuple)):
        flat += (SET if protocol == 3 and type(reply) is resp.Set else LIST, len(reply))
        for item in reply:
            if type(item) is bytes:  # the common case, without a call
                flat += (SCALAR, item)
            else:
                flatten(item, protocol, flat, max_items)
    elif isinstance(reply, bool):
        flat += (SCALAR, reply if protocol == 3 else int(reply))
    elif isinstance(reply, float):
        flat += (DOUBLE, reply) if protocol == 3 else (SCALAR, resp.double_text(reply))
    elif isinstance(reply, resp.Verbatim) and protocol == 3:
        flat += (VERBATIM, bytes(reply))
    else:
        flat += (SCALAR, bytes(reply))


def unflatten(items: Iterator[Any]) -> resp.Reply:
    """Return the reply that a script has made, from the next items."""
    tag = next(items)
    value = next(items)
    if tag == SCALAR:
        return value if isinstance(value, (bytes, bool)) else integer(value)
    if tag == NULL:
        return None
    if tag == LIST:
        return [unflatten(items) for _ in range(value)]
    if tag == SET:
        return resp.Set([unflatten(items) for _ in range(value)])
    if tag == MAP:
        return {_hashable(unflatten(items)): unflatten(items) for _ in range(value)}
    if tag == STATUS:
        return resp.Simple(value.partition(b"\0")[0].translate(_ONE_LINE))
    if tag == BIG_NUMBER:
        return value.translate(_ONE_LINE)
    if tag == ERROR:
        return resp.ReplyError(value.partition(b"\0")[0])
    return float(value) if tag == DOUBLE else resp.Verbatim(value)


_ONE_LINE: Final = bytes.maketrans(b"\r\n", b"  ")


def integer(number: float) -> int:
    """Return the number without its fraction, as C does it; -2**63 if it is out of range."""
    if isinstance(number, float) and not math.isfinite(number):
        return _INT64_MIN
    whole = int(number)
    return whole if _INT64_MIN <= whole < -_INT64_MIN else _INT64_MIN


def _hashable(name: resp.Reply) -> resp.Reply:
    """Return a key for a map. Lua allows a table as a key, but no client could read that reply."""
    return repr(name).encode() if isinstance(name, (list, dict)) else name
