"""Pub/Sub: the declarations of its commands, and the form of a published message in the log.

    _PUBLISH key channel message receivers
    _SPUBLISH key channel message receivers

These two commands change no row. They only emit an event, which `node/events/` delivers to the
subscribers. `key` is any key of the bucket whose log orders the message. `receivers` is the reply.
It is counted before the command is logged, because no replica knows the subscribers.

The declared functions of this file execute nothing. Each only returns the channels or patterns in
its command's arguments, for the checks and for the node.
"""

from collections.abc import Callable
from enum import IntEnum
from typing import Final, TypeAlias

from eraft import limits
from eraft.shardkv import events
from eraft.shardkv.command_table.specs import CommandGroup, CommandSpec
from eraft.shardkv.errors import CommandError, error, limit_error, parse_int
from eraft.shardkv.types.keyspace import Data, Reply

LOGGED: Final = {b"_PUBLISH": events.MESSAGE, b"_SPUBLISH": events.SHARD_MESSAGE}
"""The commands of the log, with the kinds of their events."""
UNSUBSCRIBING: Final = frozenset((b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"SUNSUBSCRIBE"))
SENTINEL_CHANNELS: Final = frozenset(
    (b"+switch-master", b"+sdown", b"-sdown", b"+odown", b"-odown")
)
"""Clients follow the messages on these channels to another master, so only nodes publish there."""

_RESERVED: Final = error(b"only a sentinel publishes on this channel")
_MALFORMED: Final = error(b"malformed _PUBLISH")
_CRC16_POLYNOMIAL: Final = 0x11021


class Scope(IntEnum):
    """The three name spaces of subscriptions."""

    CHANNEL = 0
    PATTERN = 1
    SHARD = 2


# The members of an enum are slow to look up.
_CHANNEL = Scope.CHANNEL
_PATTERN = Scope.PATTERN

Names: TypeAlias = tuple[Scope, list[bytes]]
"""The channels or patterns of a command, which its declared function returns."""
CountReceivers: TypeAlias = Callable[[Scope, bytes], int]
"""Returns how many subscriptions match a channel."""

_pubsub = CommandGroup("pubsub")
_NO_TRANSACTION = "A transaction cannot contain these commands."


@_pubsub.publish(
    "PUBLISH channel message",
    "2.0.0",
    "Sends a message to the subscribers of a channel",
    differs="eraft [commits the message](pubsub.md) first, so PUBLISH takes as long as a write."
    " It refuses [Sentinel's channels](protocol.md#sentinel).",
)
def _channel(args: list[bytes]) -> Names:
    return _CHANNEL, args[1:2]


@_pubsub.publish(
    "SPUBLISH shardchannel message", "7.0.0", "Sends a message to a shard channel", sharded=True
)
def _shard_channel(args: list[bytes]) -> Names:
    return Scope.SHARD, args[1:2]


@_pubsub.subscribe("UNSUBSCRIBE [channel [channel ...]]", "2.0.0", "Leaves channels, or all")
@_pubsub.subscribe(
    "SUBSCRIBE channel [channel ...]", "2.0.0", "Listens to channels", differs=_NO_TRANSACTION
)
def _channels(args: list[bytes]) -> Names:
    return _CHANNEL, args[1:]


@_pubsub.subscribe("PUNSUBSCRIBE [pattern [pattern ...]]", "2.0.0", "Leaves patterns, or all")
@_pubsub.subscribe(
    "PSUBSCRIBE pattern [pattern ...]",
    "2.0.0",
    "Listens to the channels that match patterns",
    differs=_NO_TRANSACTION,
)
def _patterns(args: list[bytes]) -> Names:
    return _PATTERN, args[1:]


@_pubsub.subscribe(
    "SUNSUBSCRIBE [shardchannel [shardchannel ...]]",
    "7.0.0",
    "Leaves shard channels, or all",
    sharded=True,
)
@_pubsub.subscribe(
    "SSUBSCRIBE shardchannel [shardchannel ...]",
    "7.0.0",
    "Listens to shard channels",
    sharded=True,
    differs="In cluster mode, a follower accepts it only after READONLY.",
)
def _shard_channels(args: list[bytes]) -> Names:
    return Scope.SHARD, args[1:]


def max_name_bytes(scope: Scope) -> int:
    """Return how long a channel or a pattern may be."""
    return limits.PATTERN_SIZE_BYTES if scope is _PATTERN else limits.KEY_SIZE_BYTES


_TOO_LONG: Final = {
    scope: limit_error(
        b"%b exceeds maximum allowed size (%d)"
        % (b"pattern" if scope is _PATTERN else b"channel", max_name_bytes(scope))
    )
    for scope in Scope
}


def check_names(scope: Scope, names: list[bytes]) -> None:
    """Raise CommandError if a channel or a pattern is too long."""
    for name in names:
        if len(name) > max_name_bytes(scope):
            raise CommandError(_TOO_LONG[scope])


def check_message(spec: CommandSpec, args: list[bytes]) -> Scope:
    """Return the scope of a client's message; CommandError if it cannot go to its channel."""
    scope: Scope
    scope, names = spec.function(args)
    check_names(scope, names)
    if scope is _CHANNEL and args[1] in SENTINEL_CHANNELS:
        raise CommandError(_RESERVED)
    return scope


def logged(spec: CommandSpec, args: list[bytes], key: bytes, count: CountReceivers) -> list[bytes]:
    """Return the `_PUBLISH` for a client's command; CommandError as `check_message`."""
    scope = check_message(spec, args)
    return [b"_" + spec.name, key, args[1], args[2], b"%d" % count(scope, args[1])]


def key_in(bucket: int) -> bytes:
    """Return a key of a bucket: the two bytes whose CRC-16 is its number."""
    remainder = bucket
    for _ in range(16):  # the steps of the CRC, backwards
        remainder = (remainder ^ _CRC16_POLYNOMIAL if remainder & 1 else remainder) >> 1
    return remainder.to_bytes(2, "big")


def receivers_of(args: list[bytes]) -> int | None:
    """Return the reply to a logged message, None if it is malformed."""
    return parse_int(args[4]) if len(args) == 5 else None


def publish(data: Data, args: list[bytes], _row_key: bytes) -> Reply:
    """Execute `_PUBLISH` or `_SPUBLISH`."""
    receivers = receivers_of(args)
    if receivers is None:
        return _MALFORMED
    data.emit([LOGGED[args[0]], args[2], args[3]])
    return receivers
