"""The commands that put popped elements back, at the end that they came from.

A ticket keeps only its command and its reply. `RETURNED` derives from these two which elements have
left which key. `TicketTable` calls `put_back` when a front gives a ticket back, or is evicted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple

from eraft._impl import reply_codec, resp
from eraft._impl import row_codec as codec
from eraft.shardkv.fiber import Steps
from eraft.shardkv.types.keyspace import Data
from eraft.shardkv.types.value_types import LIST, SET, SORTED_SET, ValueType
from eraft.shardkv.waits import BLOCKING_COMMANDS

RETURNED_AT_ONCE: Final = 256  # elements in one command: so few exceed no memory budget


class Return(NamedTuple):
    """Elements on their way back to a key."""

    key: bytes
    type: ValueType
    command: list[bytes]
    """The name and the options of the command that adds them."""
    elements: list[list[bytes]]
    """The arguments for each, in the order of their pops."""
    removal: list[bytes] | None = None
    """The command that takes a moved element out of its destination. It has to answer 1."""

    def commands(self) -> Iterator[list[bytes]]:
        """Yield the commands that add all elements, the last one first."""
        name, *options = self.command
        elements = self.elements[::-1]
        for start in range(0, len(elements), RETURNED_AT_ONCE):
            part = elements[start : start + RETURNED_AT_ONCE]
            yield [name, self.key, *options, *(arg for it in part for arg in it)]


class Popped(NamedTuple):
    """What a ticket has got."""

    tag: bytes
    args: list[bytes]
    reply: bytes
    """Its reply, encoded by `reply_codec`; empty if the ticket can have no elements."""
    expiry_ms: int
    """The expiry time of the key from which it has popped, 0 for none."""

    def to_return(self) -> Return | None:
        """Return its elements, None if it has none."""
        reply = reply_codec.decode(self.reply) if self.reply else None
        if reply in (None, resp.NO_ARRAY, []) or type(reply) is resp.ReplyError:
            return None
        return RETURNED[self.args[0]](self.tag, self.args, reply)


def put_back(
    data: Data,
    found: Return,
    expiry_ms: int,
    run: Callable[[list[bytes]], Steps],
    count: Callable[[Return], Steps] | None = None,
) -> Steps:
    """Put elements back; False if their key has another type now, or would have expired.

    The result is also False for a BLMOVE whose element has left its destination, or whose source is
    its destination. `count` is called if the elements can return, and gives those that it has not
    set aside.
    """
    row_key = codec.data_key(data.prefix, found.key)
    exists = data.head(row_key) is not None
    if exists and data.type_of(row_key) is not found.type:
        return False
    if not exists and 0 < expiry_ms <= data.clock_ms:
        return False
    if found.removal is not None and (
        found.removal[1] == found.key or (yield from run(found.removal)) != 1
    ):
        return False  # a list that was rotated has lost nothing
    if count is not None:
        found = found._replace(elements=(yield from count(found)))
    for command in found.commands():
        yield from run(command)
    if expiry_ms and not exists:
        yield from run([b"PEXPIREAT", found.key, b"%d" % expiry_ms])
    return True


def _to_list(key: bytes, elements: list[bytes], end: bytes) -> Return:
    return Return(key, LIST, [end[:1].upper() + b"PUSH"], [[it] for it in elements])


def _to_sorted_set(key: bytes, pairs: list[Any]) -> Return:
    """A member that was added again keeps its new score."""
    scored = [[b"%r" % score, member] for member, score in pairs]
    return Return(key, SORTED_SET, [b"ZADD", b"NX"], scored)


def _listed(reply: Any) -> list[bytes]:
    return [reply] if isinstance(reply, bytes) else reply


def _blocking_pop(end: bytes, tag: bytes, _args: list[bytes], reply: Any) -> Return:
    return _to_list(tag + reply[0], reply[1:], end)


def _pop(end: bytes, _tag: bytes, args: list[bytes], reply: Any) -> Return:
    return _to_list(args[1], _listed(reply), end)


def _pop_many(count_at: int, tag: bytes, args: list[bytes], reply: Any) -> Return:
    """Undo an LMPOP or BLMPOP. Its number of keys is at `count_at`, and its end follows them."""
    return _to_list(tag + reply[0], reply[1], args[count_at + 1 + int(args[count_at])])


def _move(_tag: bytes, args: list[bytes], element: Any) -> Return:
    """Undo a move: take the element out of its destination, and put it back into its source."""
    source_end, target_end = args[3:5] if args[0] == b"BLMOVE" else (b"RIGHT", b"LEFT")
    removal = [b"LREM", args[2], b"1" if target_end.upper() == b"LEFT" else b"-1", element]
    return _to_list(args[1], [element], source_end)._replace(removal=removal)


def _blocking_member(tag: bytes, _args: list[bytes], reply: Any) -> Return:
    return _to_sorted_set(tag + reply[0], [reply[1:]])


def _members(_tag: bytes, args: list[bytes], reply: Any) -> Return:
    # With a count the reply is a list of pairs, and without one it is a single pair.
    return _to_sorted_set(args[1], reply if len(args) > 2 else [reply])


def _many_members(tag: bytes, _args: list[bytes], reply: Any) -> Return:
    return _to_sorted_set(tag + reply[0], reply[1])


def _set_members(_tag: bytes, args: list[bytes], reply: Any) -> Return:
    return Return(args[1], SET, [b"SADD"], [[it] for it in _listed(reply)])


RETURNED: Final[dict[bytes, Callable[[bytes, list[bytes], Any], Return]]] = {
    b"BLPOP": partial(_blocking_pop, b"LEFT"),
    b"BRPOP": partial(_blocking_pop, b"RIGHT"),
    b"BLMPOP": partial(_pop_many, 2),
    b"BLMOVE": _move,
    b"BRPOPLPUSH": _move,
    b"BZPOPMIN": _blocking_member,
    b"BZPOPMAX": _blocking_member,
    b"BZMPOP": _many_members,
    b"LPOP": partial(_pop, b"LEFT"),
    b"RPOP": partial(_pop, b"RIGHT"),
    b"LMPOP": partial(_pop_many, 1),
    b"ZPOPMIN": _members,
    b"ZPOPMAX": _members,
    b"ZMPOP": _many_members,
    b"SPOP": _set_members,
}
"""By name: takes the tag, the arguments and a reply that has elements. Streams return nothing."""
PLAIN_POPS: Final = frozenset(RETURNED.keys() - BLOCKING_COMMANDS.keys())
"""The pops that never block. They take tickets only if the setting `redeliver` is `all`."""
