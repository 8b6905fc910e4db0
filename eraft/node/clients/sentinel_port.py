"""The commands of the sentinel port, at which a node poses as a Redis Sentinel.

The port knows only the commands in `_COMMANDS`, which `command_handlers.py` enforces with
`check_known`. Most of them are ordinary server commands. Only subscriptions have a handler here,
because a sentinel's events come from this node and not from a group's log. A stranger is a client
that has not logged in. Strangers get tighter limits.
"""

from __future__ import annotations

from typing import Final

from eraft import limits
from eraft.node.clients.connection import Connection
from eraft.node.events.subscriptions import Subscriptions
from eraft.node.routing.sentinel_master import USUAL_NAME
from eraft.shardkv import pubsub
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.errors import CommandError, limit_error

_COMMANDS: Final = frozenset(
    (
        *(b"AUTH", b"CLIENT", b"COMMAND", b"HELLO", b"INFO", b"PING", b"QUIT", b"ROLE"),
        *(b"SENTINEL", b"SUBSCRIBE", b"UNSUBSCRIBE", b"PSUBSCRIBE", b"PUNSUBSCRIBE"),
    )
)
DISCOVERY: Final = frozenset(
    (
        *(b"PING", b"ROLE", b"CLIENT|SETINFO", b"CLIENT|SETNAME"),
        *(b"SENTINEL|GET-MASTER-ADDR-BY-NAME", b"SENTINEL|MASTER", b"SENTINEL|MASTERS"),
        *(b"SENTINEL|REPLICAS", b"SENTINEL|SENTINELS", b"SENTINEL|SLAVES"),
        *(b"SUBSCRIBE", b"UNSUBSCRIBE", b"PSUBSCRIBE", b"PUNSUBSCRIBE"),
    )
)
"""The commands that need no login at this port if `sentinel-login` is `no`. Commands such as AUTH
never need one."""
_TOO_MANY: Final = b"a client of a sentinel has at most %d subscriptions"
_TOO_LONG: Final = b"without a login, a channel or pattern has at most %d bytes"
_NO_PATTERNS: Final = limit_error(b"clients without a login have too many different patterns")


def check_known(args: list[bytes]) -> None:
    """Raise CommandError unless a sentinel has this command."""
    if args[0].upper() not in _COMMANDS:
        raise CommandError(validation.unknown(args))


def subscribe(
    connection: Connection, spec: CommandSpec, args: list[bytes], _since_s: float
) -> None:
    """Change the subscriptions to the events of this node. They need no group and no leader."""
    # The confirmations are pushed, and have to follow the replies to all earlier commands.
    if len(connection.replies):
        connection.hold_for_replies(spec, args)
        return
    context = connection.service.context
    own = connection.session.subscriptions
    subscriptions = connection.service.events.sentinel_subscriptions
    # The scope says whether the names are channels or patterns.
    scope, names = spec.function(args)
    is_leaving = spec.name in pubsub.UNSUBSCRIBING
    is_stranger = connection.session.account is None
    max_count = limits.STRANGER_SUBSCRIPTIONS if is_stranger else limits.SENTINEL_SUBSCRIPTIONS
    if len(names) + (0 if is_leaving else sum(map(len, own))) > max_count:
        raise CommandError(limit_error(_TOO_MANY % max_count))
    context.add_work(len(names) * limits.REQUEST_WORK_BYTES)
    if is_leaving:
        names = names or list(own[scope] if own else ())
        subscriptions.unsubscribe(subscriptions.subscriber_of(connection), scope, names, None)
        return
    pubsub.check_names(scope, names)
    if is_stranger:
        _check_share(subscriptions, scope, names)
    subscriptions.subscribe(subscriptions.subscriber_of(connection), scope, names, None)
    # Clients subscribe at all sentinels, but may ask only one for the master. So this node may not
    # have heard the master's name yet, and assumes the usual one.
    if not context.master.names:
        context.master.note_name(USUAL_NAME)
        context.master.find()


def _check_share(subscriptions: Subscriptions, scope: pubsub.Scope, names: list[bytes]) -> None:
    """Raise CommandError if a stranger's subscriptions could take the room of other clients."""
    if any(len(it) > limits.NAME_CHARS for it in names):
        raise CommandError(limit_error(_TOO_LONG % limits.NAME_CHARS))
    table = subscriptions.tables[scope]
    is_full = len(table) >= limits.SUBSCRIBED_PATTERNS * limits.STRANGER_SHARE
    if scope is pubsub.Scope.PATTERN and is_full and any(it not in table for it in names):
        raise CommandError(_NO_PATTERNS)
