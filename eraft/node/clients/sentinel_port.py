"""The commands of the sentinel port, at which a node poses as a Redis Sentinel."""

from __future__ import annotations

from typing import Final

from eraft import limits
from eraft.node.clients.connection import Connection
from eraft.node.routing.sentinel_master import USUAL_NAME
from eraft.shardkv import pubsub
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.errors import CommandError, error

_COMMANDS: Final = frozenset(
    (
        *(b"AUTH", b"CLIENT", b"COMMAND", b"HELLO", b"INFO", b"PING", b"QUIT", b"ROLE"),
        *(b"SENTINEL", b"SUBSCRIBE", b"UNSUBSCRIBE", b"PSUBSCRIBE", b"PUNSUBSCRIBE"),
    )
)
_TOO_MANY: Final = b"a client of a sentinel has at most %d subscriptions"


def check_known(args: list[bytes]) -> None:
    """Raise CommandError unless a sentinel has this command."""
    if args[0].upper() not in _COMMANDS:
        raise CommandError(validation.unknown(args))


def subscribe(
    connection: Connection, spec: CommandSpec, args: list[bytes], _since_s: float
) -> None:
    """Change the subscriptions to the events of this node. They need no group and no leader."""
    if len(connection.replies):
        connection.hold_for_replies(spec, args)
        return
    context, own = connection.service.context, connection.session.subscriptions
    subscriptions = connection.service.events.sentinel_subscriptions
    scope, names = spec.function(args)
    is_leaving = spec.name in pubsub.UNSUBSCRIBING
    if len(names) + (0 if is_leaving else sum(map(len, own))) > limits.SENTINEL_SUBSCRIPTIONS:
        raise CommandError(error(_TOO_MANY % limits.SENTINEL_SUBSCRIPTIONS))
    context.add_work(len(names) * limits.REQUEST_WORK_BYTES)
    if is_leaving:
        names = names or list(own[scope] if own else ())
        subscriptions.unsubscribe(subscriptions.subscriber_of(connection), scope, names, None)
        return
    pubsub.check_names(scope, names)
    subscriptions.subscribe(subscriptions.subscriber_of(connection), scope, names, None)
    if not context.master.names:  # clients listen at all sentinels, but may ask only one
        context.master.note_name(USUAL_NAME)
        context.master.find()
