"""Shortcuts past dispatch, for frequent commands that the parser cannot admit by itself.

There are three: the call of a cached script, PUBLISH, and the blocking command that a worker
repeats for each job. Each command that leaves the parser for Python comes to `admit` first.

A shortcut takes a command only if `command_handlers.py` would pass that command straight to its
handler. Otherwise the shortcut changes nothing, and returns False.

The parser has a `tag` only in standalone mode.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from eraft import databases, features, limits
from eraft._shared import pending_replies
from eraft.fast_syntax import READ, WRITE
from eraft.node.clients.blocking.blocked_command import Blocked
from eraft.node.clients.cluster import script_commands
from eraft.node.clients.connection import Connection
from eraft.node.clients.standalone import relayed_commands
from eraft.node.execution.invocation import KEYS_AT, SCRIPTS
from eraft.node.relay.relay_frames import WRITES
from eraft.node.scripts.script_cache import BY_TEXT
from eraft.shardkv import pubsub
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.errors import CommandError

_CHANNEL: Final = pubsub.Scope.CHANNEL


def admit(
    dispatch: Callable[[Connection, list[bytes]], None], connection: Connection, args: list[bytes]
) -> None:
    """Admit a command by its shortcut, or else pass it to `dispatch`."""
    if not (_may_skip_dispatch(connection) and _take_shortcut(connection, args)):
        dispatch(connection, args)


def _take_shortcut(connection: Connection, args: list[bytes]) -> bool:
    blocked = connection.repeated
    # The parser returns the very same list when the client repeats the remembered command.
    if isinstance(blocked, Blocked) and args is blocked.sent:
        return _repeat(connection, blocked)
    name = args[0]
    if (shortcut := SHORTCUTS.get(name)) is None:
        shortcut = SHORTCUTS.get(name := name.upper())
    if isinstance(blocked, Blocked) and name == blocked.name and args[1:] == blocked.args[1:]:
        # Only the case of the name differs, because dispatch has put the first one into upper case.
        blocked.remember(args)
        return _repeat(connection, blocked)
    return shortcut is not None and shortcut(connection, name, args)


def _may_skip_dispatch(connection: Connection) -> bool:
    """Return whether dispatch would not queue or hold a command, nor show it to MONITOR."""
    parser = connection.parser
    return parser.fast and parser.queue is None and not connection.watch_pending


def _count_call(connection: Connection, name: bytes, work_bytes: int) -> None:
    by_name = connection.parser.calls
    calls = by_name.get(name) or by_name.setdefault(name, pending_replies.Calls())
    calls.admitted += 1
    connection.session.last_command = name
    connection.turn.answer_budget.left_bytes -= work_bytes


def _run_script(connection: Connection, name: bytes, args: list[bytes]) -> bool:
    """Admit a cached script that has keys.

    Any other script would be compiled or run at once, so it may have to wait for a later turn.
    """
    if len(args) <= KEYS_AT or args[2] == b"0":
        return False
    service = connection.service
    spec = SCRIPTS[name]
    if (
        not (name in connection.allowed or _allows_only_key(connection, spec, args))
        or service.authenticator.behind
        or spec.protocol > connection.router.table.protocol
        or (name in BY_TEXT and not connection.scripts.has(args[1]))
    ):
        return False
    _count_call(connection, name, limits.REQUEST_WORK_BYTES)
    try:
        if connection.parser.tag:
            relayed_commands.run_script(connection, spec, args, connection.turn.now_s)
        else:
            script_commands.execute(connection, spec, args, connection.turn.now_s)
    except CommandError as refusal:
        connection.reply(refusal.reply)
    return True


def _allows_only_key(connection: Connection, spec: CommandSpec, args: list[bytes]) -> bool:
    """Return whether a script has one key, on which a user with key patterns may call it."""
    rights = READ if "readonly" in spec.flags else READ | WRITE
    account = connection.session.account
    return (
        args[2] == b"1"
        and connection.parser.table.matches(args[KEYS_AT], rights)
        and account is not None
        and spec.name in account.permissions.commands
    )


def _publish(connection: Connection, name: bytes, args: list[bytes]) -> bool:
    """Put a message into the relay, if nothing makes it wait."""
    service = connection.service
    tag = connection.parser.tag
    if (
        len(args) != 3
        or name not in connection.allowed
        or len(args[1]) > limits.KEY_SIZE_BYTES
        or args[1] in pubsub.SENTINEL_CHANNELS
    ):
        return False
    if not tag and (
        service.router.table.protocol < features.RELAY or relayed_commands.has_unrelayed(connection)
    ):
        return False
    queue = connection.relays.queue(connection.session.database, WRITES)
    batch = queue.batch
    # The message must not overtake unanswered commands of the connection in another queue.
    if connection.replies.writing not in (0, queue.mark) or batch.full:
        return False
    _count_call(connection, name, limits.ELEMENT_WORK_BYTES)
    # The reply of PUBLISH is counted now, and goes through the log with the message.
    receivers = b"%d" % service.count_receivers(_CHANNEL, args[1])
    pending = connection.open_reply(connection.turn.now_s)
    connection.replies.mark_last(queue.mark, pending)
    batch.add([b"_PUBLISH", tag or databases.TAGS[0], args[1], args[2], receivers])
    batch.charge(limits.RELAY_COMMAND_BYTES)
    batch.enqueue(pending)
    return True


def _repeat(connection: Connection, blocked: Blocked) -> bool:
    """Begin the blocking command that a worker repeats.

    That needs the same database as before, and no unanswered command.
    """
    if (
        blocked.tag is not connection.parser.tag
        or len(connection.replies)
        or not blocked.has_room()
    ):
        return False
    _count_call(connection, blocked.name, limits.REQUEST_WORK_BYTES)
    blocked.begin()
    return True


SHORTCUTS: Final[dict[bytes, Callable[[Connection, bytes, list[bytes]], bool]]] = {
    **dict.fromkeys(SCRIPTS, _run_script),
    b"PUBLISH": _publish,
}
"""The shortcuts by the name of their command, in upper case."""
