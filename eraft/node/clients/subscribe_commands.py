"""The handler of SUBSCRIBE, UNSUBSCRIBE and their variants, which change a table of this node."""

from __future__ import annotations

from itertools import islice
from typing import Final

from eraft import limits
from eraft._impl import hashing
from eraft.node.clients.connection import Connection
from eraft.node.routing import router
from eraft.node.session.session import ReplyMode
from eraft.shardkv import pubsub
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.errors import CommandError, error
from eraft.shardkv.pubsub import Scope

_ALLOWED: Final = frozenset((b"PING", b"QUIT", b"RESET"))
_NOT_ALLOWED: Final = (
    b"Can't execute '%b': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed"
    b" in this context"
)


def check_allowed(spec: CommandSpec) -> None:
    """Raise CommandError if a connection that only listens may not call a command."""
    if spec.kind is not Kind.SUBSCRIBE and spec.name not in _ALLOWED:
        raise CommandError(error(_NOT_ALLOWED % spec.name.lower()))


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Change the subscriptions of a connection, limits.SUBSCRIBED_AT_ONCE in a turn."""
    if len(connection.replies):  # its own messages come before
        connection.hold_for_replies(spec, args)
        return
    session, subscriptions = connection.session, connection.service.events.subscriptions
    scope, names = spec.function(args)
    if not names and session.subscriptions:
        names = list(islice(session.subscriptions[scope], limits.SUBSCRIBED_AT_ONCE + 1))
    now = names[: limits.SUBSCRIBED_AT_ONCE]
    if spec.name in pubsub.UNSUBSCRIBING:
        subscriptions.unsubscribe(connection, scope, now)
    else:
        pubsub.check_names(scope, now)
        obstacle = _follow(connection, scope, now)
        if isinstance(obstacle, router.Hold):
            _hold(connection, spec, args, since_s, obstacle)
            return
        if obstacle is not None:
            raise CommandError(obstacle.reply)
        subscriptions.subscribe(connection, scope, now)
    connection.turn.answer_budget.left_bytes -= len(now) * limits.REQUEST_WORK_BYTES
    if connection.closed:
        return
    if len(names) > len(now):
        del args[1 : 1 + len(now)]
        connection.hold_for_replies(spec, args)
    elif session.reply_mode is ReplyMode.SKIP:  # pushes are never skipped
        session.reply_mode = ReplyMode.ON
    connection.sync_session()


def _hold(
    connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float, why: router.Hold
) -> None:
    """Wait for leaders; in standalone mode for as long as a relayed command does."""
    now_s = connection.turn.now_s
    if connection.session.standalone and now_s - since_s < limits.HOLD_LONGEST_S:
        connection.hold(spec, args, min(since_s, now_s))
        connection.service.waiting.hold(connection)
    else:
        connection.hold_for_route(spec, args, since_s, why)


def _follow(
    connection: Connection, scope: Scope, names: list[bytes]
) -> router.Hold | router.Moved | router.Refuse | None:
    """Follow the logs that can have messages for these names; None once that has begun."""
    service = connection.service
    if scope is not Scope.SHARD or connection.session.standalone:
        return None if service.events.fetcher.follow_all() else router.HOLD
    validation.check_bucket(names)
    decision = connection.route(hashing.bucket_of(names[0]), write=False)
    if not isinstance(decision, router.Serve):
        return decision
    applied = service.batches.shard(decision.gid).applied
    return None if service.events.fetcher.follow_shard(decision.gid, applied) else router.HOLD
