"""The command of a ticket, as messages and rows have it: a *call*.

A call is the tag of a database, which may be empty, and a command on stored keys as in an entry.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Final, TypeAlias, TypeVar

from eraft import databases, limits
from eraft._impl import apply, resp
from eraft._impl import row_codec as codec
from eraft._shared import ticket_index
from eraft.errors import InvariantViolation, ProtocolError
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from eraft.shardkv.errors import CommandError
from eraft.shardkv.tickets import notes, return_counts
from eraft.shardkv.tickets.returns import RETURNED
from eraft.shardkv.transactions import ERROR
from eraft.shardkv.waits import BLOCKING_COMMANDS, MOVES
from eraft.storage.rows import NAME_OFFSET

T = TypeVar("T")
Call: TypeAlias = ticket_index.Call

BYTES_PER_KEY: Final = 128
"""A long call counts as one waited key for each so many bytes. Logs depend on it."""
_NOTED_POPS: Final = (b"BLPOP", b"BRPOP")  # in standalone mode, their messages can await a note
CACHED_CALLS: Final = 512  # a worker makes the same call for each job
CACHED_CALL_BYTES: Final = 4 * limits.KIB


def encode(tag: bytes, args: list[bytes]) -> bytes:
    """Return the call of an admitted command."""
    return tag + resp.encode_command(args)


def split(call: bytes) -> tuple[bytes, list[bytes]]:
    """Return the arguments of `encode`; ProtocolError if there are none."""
    start = call.find(b"*")
    try:
        args, end = apply.read_command(call, start)
    except InvariantViolation as error:
        raise ProtocolError(f"ticket: {error}") from None
    if end != len(call):
        raise ProtocolError(f"ticket: {call[:40]!r} is not one command")
    return call[:start], args


def _cached(function: Callable[..., T]) -> Callable[..., T]:
    """Cache a function whose first argument is a call, unless that is long."""
    cached = lru_cache(CACHED_CALLS)(function)
    return lambda call, more: (cached if len(call) <= CACHED_CALL_BYTES else function)(call, more)


@_cached
def read(call: bytes, prefix: bytes) -> Call:
    """Read a call that has passed `check`, for DATA rows with this prefix."""
    tag, args = split(call)
    request = BLOCKING_COMMANDS[args[0]](args) if args[0] in BLOCKING_COMMANDS else None
    conditions = () if request is None else request.row_conditions(prefix)
    # The sources are the keys to which popped elements can return.
    sources = tuple(row_key for row_key, _ in conditions) if args[0] in RETURNED else ()
    if args[0] in RETURNED and request is None:
        named = validation.keys_of(ALL_COMMANDS[args[0]], args)
        sources = tuple(codec.data_key(prefix, key) for key in named)
    keys = max(len(conditions), len(call) // BYTES_PER_KEY)
    counts_key = return_counts.counts_key(tag, sources[0][NAME_OFFSET:]) if sources else b""
    marks_key = tag + notes.MARKS if tag and args[0] in _NOTED_POPS else b""
    is_move = args[0] in MOVES
    return Call(call, tag, args, request, conditions, sources, keys, is_move, counts_key, marks_key)


@_cached
def check(call: bytes, bucket: int) -> None:
    """Raise ProtocolError unless a front can have made this call for a bucket."""
    tag, args = split(call)
    try:
        is_valid = len(call) <= limits.TICKET_CALL_BYTES and _is_admitted(tag, args, bucket)
    except CommandError as error:
        raise ProtocolError(f"ticket: {args[0][:20]!r}: {error}") from None
    if not is_valid:
        raise ProtocolError(f"ticket: this {args[0][:20]!r} is not for bucket {bucket}")


def _is_admitted(tag: bytes, args: list[bytes], bucket: int) -> bool:
    name = args[0]
    # The leader replaces a call that it refuses by `_ERROR text`.
    if name == ERROR:
        return len(args) == 2
    if (name not in BLOCKING_COMMANDS and name not in RETURNED) or tag not in (
        b"",
        *databases.TAGS,
    ):
        return False
    spec = validation.lookup(args)
    validation.admit(spec, args)
    if name in BLOCKING_COMMANDS:
        request = BLOCKING_COMMANDS[name](args)
        if request is None or len(request.conditions) > limits.WAIT_KEYS:
            return False
    is_tagged = all(key.startswith(tag) for key in validation.keys_of(spec, args))
    return is_tagged and validation.bucket_of_command(spec, args) == bucket
