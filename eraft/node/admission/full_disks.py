"""The urgency and the footprint of a write, by which filling disks refuse it.

The urgency says how long a filling disk still takes a write. A push of a new job is refused first,
and a write that only removes data last, so that workers can drain their queues. The footprint is
the space that the write takes.

`ExpensiveWrites.refusal_of` compares both with the room that `replica/disk_space.py` has found. It
does so only while a disk is short. A database that has reached its size refuses writes by their
urgency too (`sizes/`).
"""

from collections.abc import Callable, Iterator
from typing import Final

from eraft import databases, limits
from eraft.jobs import libraries
from eraft.node.replica.disk_space import Role
from eraft.shardkv.command_table.specs import ALL_COMMANDS, INTERNAL, CommandSpec, Kind
from eraft.shardkv.transactions import split
from eraft.shardkv.urgency import Urgency

_PUSHES: Final = frozenset((b"LPUSH", b"RPUSH", b"LPUSHX", b"RPUSHX", b"LINSERT", b"XADD"))
_MOVES: Final = frozenset((b"LMOVE", b"BLMOVE", b"RPOPLPUSH", b"BRPOPLPUSH"))
"""Workers take jobs with these commands. So they do not count as growth, although Redis flags them
as `denyoom`."""
_NEUTRAL: Final = frozenset(
    {b"EXPIRE", b"PEXPIRE", b"EXPIREAT", b"PEXPIREAT", b"PERSIST", b"GETEX", b"LTRIM", b"XTRIM"}
    | {b"RENAME", b"RENAMENX", b"XGROUP|SETID"}
    | {b"HEXPIRE", b"HPEXPIRE", b"HEXPIREAT", b"HPEXPIREAT", b"HPERSIST", b"HGETEX"}
)
"""These commands add no data. But producers send them too, so they do not count as removals."""


def urgency_and_role(args: list[bytes]) -> tuple[Urgency, Role]:
    """Return the urgency and the sender of a write: by its job library, or else by its commands."""
    # From the least to the most urgent: PUSH, COMMAND, TRANSACTION, EXCHANGE (a request that both
    # adds and removes data) and DRAIN (one that adds none).
    urgency = urgency_of(args)
    declared = None
    if urgency < Urgency.EXCHANGE:  # a request that removes something is never a producer's
        declared = libraries.urgency_of(library_writes(args))
    if declared is not None and declared is not Urgency.PUSH:
        return max(urgency, declared), Role.WORKER
    urgency = declared or urgency
    return urgency, Role.PRODUCER if urgency is Urgency.PUSH else Role.OTHER


def library_writes(args: list[bytes]) -> list[list[bytes]]:
    """Return the writes of a request as its library has sent them: without the tag in the key."""
    return [[it[0], *map(_untagged, it[1:2]), *it[2:]] for _, it in writes_in(args)]


def _untagged(key: bytes) -> bytes:
    split_key = databases.split_key(key)
    if not split_key:
        return key
    _, untagged = split_key
    return untagged


def urgency_of(args: list[bytes]) -> Urgency:
    """Return the urgency of a command for the log. A script's writes come as an `_EXEC`."""
    pushes = grows = removes = False
    for spec, part in writes_in(args):
        name = part[0]
        if name in _NEUTRAL:
            continue
        pushes = pushes or name in _PUSHES
        if _grows(spec):
            grows = True
        else:
            removes = True
        if grows and removes:
            return Urgency.EXCHANGE
    if not grows:
        return Urgency.DRAIN
    if pushes:
        return Urgency.PUSH
    if args[0] in INTERNAL:
        return Urgency.TRANSACTION
    return Urgency.COMMAND if sum(map(len, args)) <= limits.SMALL_WRITE_BYTES else Urgency.PUSH


def _grows(spec: CommandSpec) -> bool:
    return "denyoom" in spec.flags and spec.name not in _MOVES


def growing_keys(args: list[bytes]) -> list[bytes]:
    """Return the keys to which a request adds data."""
    return [spec.key_of(part) for spec, part in writes_in(args) if _grows(spec)]


def footprint(args: list[bytes], cost_of: Callable[[list[bytes]], int]) -> int:
    """Return about how much of the disk a command for the log takes until the next compaction.

    That is the size of its entry, plus twice the cost of its writes, because large rows are staged
    first. A cost assumes the largest element of its key, so the sum of many costs can be far too
    high. The sum therefore has the same cap as a pop with a count.
    """
    cost_bytes = sum(cost_of(part) for _, part in writes_in(args))
    return sum(map(len, args)) + 2 * min(cost_bytes, limits.ELEMENTS_REPLY_BYTES)


def writes_in(args: list[bytes]) -> Iterator[tuple[CommandSpec, list[bytes]]]:
    """Yield a write, or those in it if it is a transaction or has an idempotency token."""
    if args[0] in INTERNAL:
        for part in split(args[-1]):
            yield from writes_in(part)
    elif (spec := ALL_COMMANDS.get(args[0])) and spec.kind is Kind.WRITE:
        yield spec, args
