"""The handler of PUBLISH and SPUBLISH outside of transactions and scripts."""

from __future__ import annotations

from eraft import databases, features, limits
from eraft.node.clients.cluster import key_commands
from eraft.node.clients.cluster.script_commands import Dispatch
from eraft.node.clients.connection import Connection
from eraft.node.clients.standalone import relayed_commands
from eraft.node.relay.relay_frames import WRITES
from eraft.node.relay.relay_queue import RelayQueue
from eraft.node.routing import router
from eraft.shardkv import pubsub
from eraft.shardkv.command_table.specs import CommandSpec

_CHANNEL = pubsub.Scope.CHANNEL


def admit_or(dispatch: Dispatch, connection: Connection, args: list[bytes]) -> None:
    """Admit a PUBLISH on the fast path, or pass the command to the dispatch of the slow path."""
    queue = _find_queue(connection, args)
    if queue is None:
        dispatch(connection, args)
        return
    parser, batch = connection.parser, queue.batch
    connection.count_fast_call(b"PUBLISH", limits.ELEMENT_WORK_BYTES)
    receivers = b"%d" % connection.service.count_receivers(_CHANNEL, args[1])
    pending = connection.open_reply(connection.turn.now_s)
    connection.replies.mark_last(queue.mark, pending)
    batch.add([b"_PUBLISH", parser.tag or databases.TAGS[0], args[1], args[2], receivers])
    batch.charge(limits.RELAY_COMMAND_BYTES)
    batch.enqueue(pending)


def _find_queue(connection: Connection, args: list[bytes]) -> RelayQueue | None:
    """Return the queue for a PUBLISH that dispatch would neither refuse, queue nor hold."""
    if len(args) != 3 or args[0] not in (b"PUBLISH", b"publish"):
        return None
    parser, service = connection.parser, connection.service
    if (
        b"PUBLISH" not in connection.allowed
        or not connection.may_skip_dispatch()
        or len(args[1]) > limits.KEY_SIZE_BYTES
        or args[1] in pubsub.SENTINEL_CHANNELS
    ):
        return None
    if not parser.tag and (
        service.router.table.protocol < features.RELAY or _has_unrelayed(connection)
    ):
        return None
    queue: RelayQueue = service.relays.queue(connection.session.database, WRITES)
    return queue if connection.replies.writing in (0, queue.mark) and not queue.batch.full else None


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Put a message into the relay of the connection's database, which is 0 in cluster mode.

    There SPUBLISH is a write to the bucket of its channel instead, so it scales with the groups.
    """
    session, count = connection.session, connection.service.count_receivers
    if not connection.service.router.table.opened:  # older nodes may know no relay
        connection.hold_for_route(spec, args, since_s, router.HOLD)
    elif not session.standalone and spec.sharded:
        logged = pubsub.logged(spec, args, args[1], count)
        key_commands.execute(connection, spec, args, since_s, logged=logged)
    elif not session.standalone and _has_unrelayed(connection):
        connection.hold_for_replies(spec, args)
    else:
        logged = pubsub.logged(spec, args, databases.TAGS[session.database], count)
        relayed_commands.write(connection, spec, args, logged, since_s)


def _has_unrelayed(connection: Connection) -> bool:
    """Return whether a cluster client has unanswered commands that a message could overtake."""
    last = connection.replies.last_unanswered
    return last is not None and last.name != b"PUBLISH"
