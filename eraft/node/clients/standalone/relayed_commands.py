"""The handlers of standalone mode, which put commands into the relay of their database.

A database has separate relay queues for writes, reads and long reads. A handler first calls
`enter`, which returns the queue, or else holds or refuses the command. Then it calls `send`. All
unanswered commands of a connection are in the same queue, which keeps their order. So a command for
another queue is held until the earlier ones are answered.

A held command keeps the client's names for its keys. The keys get the database's tag only when the
command is sent. `command_handlers.py` and `shortcuts.py` call these handlers.

`connection.replies.writing` is the `mark` of the queue that has the connection's unanswered
commands, or 0 if there are none. A mark is RELAYED_WRITES plus the kind of the queue.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from eraft import databases, limits
from eraft._impl import resp
from eraft.node.clients import flushes, script_tickets
from eraft.node.clients.connection import Connection
from eraft.node.execution import invocation
from eraft.node.execution.invocation import KEYS_AT, Invocation
from eraft.node.relay.carryover import Run
from eraft.node.relay.relay_frames import AS, KINDS, LONG_READS, READS, SERIAL_AT, WRITES
from eraft.node.relay.relay_queue import PendingScripts, RelayQueue
from eraft.node.replica.proposals import CLUSTER_DOWN
from eraft.node.routing.router import HOLD, PAUSED
from eraft.node.scripts.script_cache import BY_SHA1, BY_TEXT
from eraft.node.session.reply_queue import PendingReply
from eraft.shardkv import pubsub
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.errors import Aborted
from eraft.shardkv.flushes import FLUSHALL, FLUSHDB

_ALL_QUEUES: Final = resp.RELAYED_WRITES + KINDS
"""The value of `ReplyQueue.writing` during FLUSHALL. No queue has this mark, so every later command
waits."""
_TOO_LARGE: Final = b"the request and its scripts exceed %d bytes" % limits.ENTRY_COMMAND_BYTES
_KEYSPACE = Kind.KEYSPACE
_WRITE = Kind.WRITE
# A key that is shorter than this passes all checks, even with a tag.
_SHORT_KEY_BYTES: Final = limits.KEY_SIZE_BYTES // 2


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Relay a read or write of some keys of the database, or of all."""
    if spec.kind is _KEYSPACE:
        kind = WRITES if "write" in spec.flags else LONG_READS
    else:
        kind = WRITES if spec.kind is _WRITE else READS
    if (queue := enter(connection, kind, spec, args, since_s)) is None:
        return
    if spec.name == FLUSHDB:
        send(connection, queue, flushes.logged(connection, FLUSHDB, FLUSHDB), since_s)
    else:
        send(connection, queue, tags.add(spec, args, connection.parser.tag), since_s)


def reroute(connection: Connection, pending: PendingReply, commands: list[list[bytes]]) -> None:
    """Relay a direct read that the replica of this node could not serve.

    A direct read is one that has skipped the relay, because this node led its database.
    """
    turn = connection.turn
    (args,) = commands
    pending.names = args[:1]
    # A command's deadline is `answer_s` after its arrival, so this is the time since then.
    waited_s = turn.now_s + turn.answer_s - pending.deadline_s
    queue = connection.relays.queue(connection.session.database, READS)
    queue.adopt([Run(pending, [resp.encode_command(args)])], waited_s)
    connection.on_read_done()


def flush_all(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Relay a FLUSHDB to each database."""
    if enter(connection, WRITES, spec, args, since_s) is not None:
        pending = connection.open_reply(connection.turn.now_s)
        connection.replies.mark_last(_ALL_QUEUES, pending)
        _flush(connection, pending, range(databases.DATABASES))


def flush_others(connection: Connection, answer: Callable[[Any], None]) -> None:
    """Flush all databases but the connection's own, and call back with the reply."""
    turn = connection.turn
    own = connection.session.database
    pending = _Callback(connection.replies, 1, 2, turn.now_s + turn.answer_s)
    pending.answers = [answer]
    _flush(connection, pending, [it for it in range(databases.DATABASES) if it != own])


def _flush(connection: Connection, pending: PendingReply, numbers: Sequence[int]) -> None:
    waiter = flushes.Flushes(pending, len(numbers))
    command = flushes.logged(connection, FLUSHDB, FLUSHALL)
    for database in numbers:
        connection.relays.queue(database, WRITES).add(command, waiter)


class _Callback(PendingReply):
    """A pending reply that is in no reply queue. It passes its first answer to a function."""

    __slots__ = ("answers",)
    answers: list[Callable[[Any], None]]

    def resolve(self, replies: list[Any], start: int) -> None:
        if self.answers:
            self.answers.pop()(replies[start])


def run_script(
    connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float
) -> None:
    """Relay a script or function."""
    name = spec.name
    if name not in BY_SHA1:
        # The result is not needed. The constructor refuses a wrong command before it is relayed.
        Invocation(connection.caller, spec, args)
    keys = args[KEYS_AT : KEYS_AT + invocation.count_keys(args)]
    for key in keys:
        if len(key) >= _SHORT_KEY_BYTES or len(keys) > limits.COMMAND_KEYS:
            validation.check_key_list(keys, connection.parser.tag)
            break
    if (queue := enter(connection, WRITES, spec, args, since_s)) is not None:
        command = args if args[0] == name else [name, *args[1:]]
        # A script that may pop a job gets the serial number of a ticket; any other gets 0.
        serial = script_tickets.reserve(connection, keys)
        send_to_write_set(connection, queue, command, [command], since_s, serial)


def publish(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Put a message into the relay of the connection's database, which is 0 in cluster mode."""
    service = connection.service
    session = connection.session
    # The cluster's protocol is not known yet, and older nodes may have no relay.
    if not service.router.table.opened:
        connection.hold_for_route(spec, args, since_s, HOLD)
    elif not session.standalone and has_unrelayed(connection):
        connection.hold_for_replies(spec, args)
    else:
        tag = databases.TAGS[session.database]
        logged = pubsub.logged(spec, args, tag, service.count_receivers)
        write(connection, spec, args, logged, since_s)


def has_unrelayed(connection: Connection) -> bool:
    """Return whether a cluster client has unanswered commands that a message could overtake."""
    last = connection.replies.last_unanswered
    return last is not None and last.name != b"PUBLISH"


def write(
    connection: Connection,
    spec: CommandSpec,
    args: list[bytes],
    logged: list[bytes],
    since_s: float,
) -> None:
    """Relay `logged`, which is the write for the client's command `args`, or hold that command."""
    if (queue := enter(connection, WRITES, spec, args, since_s)) is not None:
        send(connection, queue, logged, since_s)


def enter(
    connection: Connection, kind: int, spec: CommandSpec, args: list[bytes], since_s: float
) -> RelayQueue | None:
    """Return the queue that takes a command now. Otherwise hold the command, or refuse it."""
    service = connection.service
    database = connection.session.database
    if kind != LONG_READS:
        queue = connection.relays.queue(database, kind)
    elif LONG_READS <= (own := connection.replies.writing - resp.RELAYED_WRITES) < KINDS:
        # The connection has unanswered commands in a queue of long reads, so it stays there.
        queue = connection.relays.queue(database, own)
    else:
        queue = connection.relays.for_long_reads(database)
    # CLIENT PAUSE turns the fast path off, so a client on the fast path is not paused.
    may_pause = not connection.parser.fast
    if may_pause and service.context.pause.stops(kind == WRITES and "readonly" not in spec.flags):
        connection.hold_for_route(spec, args, since_s, PAUSED)
    elif connection.replies.writing not in (0, queue.mark):
        connection.hold_for_replies(spec, args)
    elif not queue.batch.full:
        return queue
    elif queue.is_stuck and connection.session.has_held_longest(since_s, connection.turn.now_s):
        connection.reply(CLUSTER_DOWN)
    else:
        connection.hold(spec, args, min(since_s, connection.turn.now_s))
        connection.wait_for_batch()
    return None


def send(
    connection: Connection,
    queue: RelayQueue,
    command: list[bytes],
    since_s: float,
    kind: type[PendingReply] = PendingReply,
) -> Any:
    """Put a command into the queue that `enter` has returned; return its pending reply."""
    pending = connection.open_reply(min(since_s, connection.turn.now_s), kind)
    connection.replies.mark_last(queue.mark, pending)
    queue.add(command, pending)
    return pending


def send_to_write_set(
    connection: Connection,
    queue: RelayQueue,
    command: list[bytes],
    scripts: Iterable[list[bytes]],
    since_s: float,
    serial: int = 0,
) -> None:
    """Send a command that needs a write set, wrapped in an `_AS` that names its user.

    `scripts` are the script calls in the command, and `serial` is the number of the ticket that it
    may take. This node caches the text of each script too, because the next leader may lack it.
    """
    known = connection.scripts
    encoded = resp.encode_command(command)
    sha1s: list[bytes] = []
    texts: list[bytes] = []
    size_bytes = len(encoded)
    for script in scripts:
        if script[0] in BY_SHA1:
            cached = known.get(script[1])
            if cached is not None and (sha1 := cached.sha1) not in sha1s:
                sha1s.append(sha1)
                texts.append(cached.source)
                size_bytes += len(texts[-1])
        # Caching compiles the script, so it is skipped if scripts have used up this turn.
        elif script[0] in BY_TEXT and not connection.turn.scripts_wait:
            known.try_add(script[1])
    if texts and size_bytes > limits.ENTRY_COMMAND_BYTES:
        # A leader that lacks the scripts gets them in one frame with the request.
        raise Aborted(_TOO_LARGE)
    wrapper = [AS, connection.session.user, b"".join(sha1s), encoded]
    if serial:
        wrapper.insert(SERIAL_AT, b"%d" % serial)
        pending = send(connection, queue, wrapper, since_s, script_tickets.RelayedScript)
        pending.connection = connection
        pending.wrapper = wrapper
        pending.database = connection.session.database
        pending.is_first = connection.replies.head is pending
    else:
        pending = send(connection, queue, wrapper, since_s, PendingScripts)
    pending.texts = texts
