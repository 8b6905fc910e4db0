"""The handler of SUBSCRIBE, UNSUBSCRIBE and their variants.

Subscriptions are kept only on the client's node, but messages go through the logs of the groups. So
the node first has to follow those logs. A command then takes effect at a barrier, which is an index
in each log (`eraft.node.events`). That gives the command a fixed position among the messages.
`command_handlers.py` calls these functions.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from eraft import limits
from eraft._impl import hashing
from eraft.node.clients.connection import Connection
from eraft.node.events.subscriptions import ALL_GROUPS, Groups
from eraft.node.routing import router
from eraft.node.session.session import Port, ReplyMode, Session
from eraft.shardkv import pubsub
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.errors import CommandError, error
from eraft.shardkv.pubsub import Scope

# A global is found faster than an enum's member.
_SUBSCRIBE = Kind.SUBSCRIBE
_SHARD = Scope.SHARD
_SKIP = ReplyMode.SKIP
_ALLOWED: Final = frozenset((b"PING", b"QUIT", b"RESET"))
_NOT_ALLOWED: Final = (
    b"Can't execute '%b': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed"
    b" in this context"
)


def check_allowed(session: Session, spec: CommandSpec) -> None:
    """Raise CommandError if a subscriber only listens, and so may not call a command."""
    if spec.kind is not _SUBSCRIBE and spec.name not in _ALLOWED and session.only_listens:
        raise CommandError(error(_NOT_ALLOWED % spec.name.lower()))


def may_follow_barrier(session: Session, spec: CommandSpec) -> bool:
    """Return whether a command need not wait for earlier barriers, as it gets a barrier of its own.

    Clients such as Celery subscribe without waiting for replies. If their commands queued behind a
    slow group, they would miss the messages of the other groups.
    """
    return spec.kind is _SUBSCRIBE or (spec.name == b"PING" and any(session.subscriptions))


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Change the subscriptions of a connection, at most limits.SUBSCRIBED_AT_ONCE in one turn."""
    if _hold_for_earlier(connection, spec, args):
        return
    session = connection.session
    events = connection.service.events
    connection.has_subscribed = True
    # The scope says whether the names are channels, patterns or shard channels.
    scope, names = spec.function(args)
    # An UNSUBSCRIBE without names ends all subscriptions. One name beyond the limit shows below
    # that more are left.
    if not names and session.subscriptions:
        names = list(islice(session.subscriptions[scope], limits.SUBSCRIBED_AT_ONCE + 1))
    now = names[: limits.SUBSCRIBED_AT_ONCE]
    if spec.name in pubsub.UNSUBSCRIBING:
        events.barriers.unsubscribe(connection, scope, now)
    else:
        pubsub.check_names(scope, now)
        groups = _follow(connection, scope, now)
        if isinstance(groups, router.Hold):
            _hold(connection, spec, args, since_s, groups)
            return
        events.barriers.subscribe(connection, groups, scope, now)
    connection.turn.answer_budget.left_bytes -= len(now) * limits.REQUEST_WORK_BYTES
    if connection.closed:
        return
    if len(names) > len(now):
        # The same command is executed again in the next turn, with the remaining names.
        del args[1 : 1 + len(now)]
        connection.hold(spec, args)
        connection.resume_next_turn()
    elif session.reply_mode is _SKIP:  # pushes are never skipped
        session.reply_mode = ReplyMode.ON
    connection.sync_subscriber()


def hold_for_messages(connection: Connection, spec: CommandSpec, args: list[bytes]) -> bool:
    """Put a subscriber's PING, QUIT or RESET behind a barrier; return whether it is held.

    QUIT and RESET end the subscriptions at that barrier. They are held, and executed afterwards.
    """
    session = connection.session
    if not session.subscriptions or spec.name not in _ALLOWED or session.port is Port.SENTINEL:
        return False
    if _hold_for_earlier(connection, spec, args):
        return True
    is_last = spec.name != b"PING"
    connection.service.events.barriers.await_messages(connection, is_last)
    if is_last:
        connection.hold_for_replies(spec, args)
    return is_last


def _hold_for_earlier(connection: Connection, spec: CommandSpec, args: list[bytes]) -> bool:
    """Hold a command behind unanswered ones, which may publish; return whether it is held."""
    if len(connection.replies) and not connection.session.barriers:
        connection.hold_for_replies(spec, args)
    return connection.held is not None


def _hold(
    connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float, why: router.Hold
) -> None:
    """Hold a command for a leader. In standalone mode, it waits as long as a relayed command."""
    session = connection.session
    now_s = connection.turn.now_s
    if session.standalone and not session.has_held_longest(since_s, now_s):
        connection.hold(spec, args, min(since_s, now_s))
        connection.service.waiting.hold(connection)
    else:
        connection.hold_for_route(spec, args, since_s, why)


def _follow(connection: Connection, scope: Scope, names: list[bytes]) -> Groups | router.Hold:
    """Follow the logs that can have messages for these names.

    Return their groups once the node follows them, and a `Hold` until then. Raise CommandError if
    another node serves the names.
    """
    service = connection.service
    groups = ALL_GROUPS
    if scope is not _SHARD or connection.session.standalone:
        has_begun = service.events.fetcher.follow_all()
    else:
        validation.check_bucket(names)
        decision = connection.route(hashing.bucket_of(names[0]), write=False)
        if isinstance(decision, router.Hold):
            return decision
        if not isinstance(decision, router.Serve):
            raise CommandError(decision.reply)
        groups = frozenset((decision.gid,))
        applied = service.batches.shard(decision.gid).applied
        has_begun = service.events.fetcher.follow_shard(decision.gid, applied)
    # A group is stuck if it has let a barrier time out, and is still silent.
    return groups if has_begun and not service.events.barriers.is_stuck(groups) else router.HOLD
