"""Command dispatch on the slow path: lookup, authorization, and the handler of each kind.

The parser admits fast-path commands to their groups by itself, and `shortcuts.py` admits some
others. All the rest come to `_on_command`. The tables at the end of this file name the handlers for
each mode. `Node` calls `connect` for each new client.

A handler gets the connection, the command's declaration, its arguments, and `since_s`. That is the
time when the command was first due, from which its deadlines count. The handler does one of three
things: it answers (`Connection.reply`), passes on a pending reply (`open_reply`), or holds the
command (`hold`). A held command comes to its handler again when the connection is resumed. If it
was held without a deadline, `since_s` is then NEVER (infinity), which stands for the present time.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final, Literal, TypeAlias

from eraft import limits
from eraft._impl import connection_input, resp
from eraft.node.clients import (
    input_parsing,
    local_commands,
    sentinel_port,
    shortcuts,
    subscribe_commands,
    tracked_commands,
    transaction_commands,
)
from eraft.node.clients.authorization import authorize
from eraft.node.clients.blocking import blocked_command
from eraft.node.clients.client_states import DONE, METASERVER_ASKED
from eraft.node.clients.cluster import (
    key_commands,
    keyspace_scans,
    rerouted_reads,
    routed_transactions,
    script_commands,
)
from eraft.node.clients.connection import Connection, Held
from eraft.node.clients.exec_replies import ExecReply
from eraft.node.clients.service import Service
from eraft.node.clients.standalone import relayed_commands, relayed_transactions
from eraft.node.commands import transactions
from eraft.node.commands.context import Later
from eraft.node.commands.error_texts import NO_REPLY
from eraft.node.commands.statistics import NO_COMMAND
from eraft.node.replica.proposals import NEVER
from eraft.node.routing import router
from eraft.node.scripts.script_cache import BY_TEXT
from eraft.node.session.reply_queue import PendingReply
from eraft.node.session.session import Port, Session
from eraft.node.session.wrong_mode import NOT_STANDALONE
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.errors import is_limit_error, limit_error, without_code
from eraft.shardkv.idempotency import ONCE
from eraft.shardkv.tickets.returns import PLAIN_POPS
from eraft.shardkv.waits import BLOCKING_COMMANDS

Handler: TypeAlias = Callable[[Connection, CommandSpec, list[bytes], float], None]

# A global is found faster than an enum's member.
_LOCAL = Kind.LOCAL
_ONCE = Kind.ONCE
_SCRIPT = Kind.SCRIPT
_SENTINEL = Port.SENTINEL
_VALIDATED_BY_HANDLER: Final = (Kind.LOCAL, Kind.SCRIPT, Kind.ONCE, Kind.PUBLISH, Kind.SUBSCRIBE)
_ON_KEYS: Final = (Kind.READ, Kind.WRITE, Kind.KEYSPACE, Kind.SCRIPT, Kind.ONCE)
_NEED_NEWEST_USERS = frozenset(
    (b"ACL", b"AUTH", b"FCALL", b"FCALL_RO", b"FUNCTION", b"HELLO", b"RESET")
)
"""These commands and their subcommands wait while this node's copy of the users is out of date."""
_HANDSHAKE: Final = (b"AUTH", b"CLIENT", b"HELLO", b"INFO", b"PING", b"SELECT")
# These commands wait until the earlier relayed commands of their connection are answered.
_AFTER_RELAYED: Final = (b"CLIENT|PAUSE", b"ERAFT.STORED", b"RESET", b"SELECT")
_ABORTED_BY = b"EXECABORT Transaction discarded because of: "


def connect(
    service: Service,
    session: Session,
    on_output: Callable[[], None],
    on_close: Callable[[str, bool], None],
) -> Connection:
    """Return a new connection whose commands this module dispatches."""
    return Connection(service, session, _CALLBACKS, _retry, _reroute, on_output, on_close)


def _on_command(connection: Connection, args: list[bytes], since_s: float = NEVER) -> None:
    """Look up and authorize a command; then execute it, or queue it in the transaction."""
    if _hold_before_lookup(connection, args, since_s):
        return
    connection.turn.answer_budget.left_bytes -= limits.REQUEST_WORK_BYTES
    session = connection.session
    session.last_command = NO_COMMAND
    try:
        if (spec := _look_up(connection, args, since_s)) is None:
            return
        if connection.service.monitors.active:
            connection.service.monitors.on_command(session, spec, args)
        # Tracking may turn the command into the EXEC of an implicit transaction. `args` has to show
        # that, because only the refusal of an EXEC ends the transaction.
        if session.tracker is not None:
            spec, args = tracked_commands.admit(connection, session.tracker, spec, args)
        _admit(connection, spec, args)
    except validation.CommandError as refusal:
        if refusal.command:
            _count_call(connection, refusal.command)
        _refuse(connection, args, refusal.reply)


def _hold_before_lookup(connection: Connection, args: list[bytes], since_s: float) -> bool:
    """Hold a command whose meaning is not certain yet; return False if it may be looked up.

    Besides an unanswered WATCH, there are three reasons. The server commands of the last EXEC may
    still have to run (`finishes_exec`). The command may have to compile a script, but scripts have
    used up this turn (`scripts_wait`). Or the connection was let in by an outdated copy of the
    users (`provisional`).
    """
    # The command may end or use a WATCH that is not answered yet. In cluster mode, that WATCH is
    # among `reads`. In standalone mode, `writing` shows that it is in a relay queue of reads.
    if connection.watch_pending and connection.reads:
        connection.hold(None, args)
    elif (
        (connection.watch_pending and connection.replies.writing >= resp.RELAYED_READS)
        or connection.session.finishes_exec
        or (connection.turn.scripts_wait and _compiles(connection, args))
    ):
        connection.hold_for_replies(None, args)
    elif connection.provisional:
        if not _hold_for_users(connection, None, args, since_s):
            connection.reply(connection.service.authenticator.why_behind)
            # Otherwise the commands behind a MULTI could be executed without it.
            connection.close("the newest users are not known")
    else:
        return False
    return True


def _hold_for_users(
    connection: Connection, spec: CommandSpec | None, args: list[bytes], since_s: float
) -> bool:
    """Hold a command until this node has the newest users; return False if it is too late.

    A node that has just started listens to its peers for some ticks first, and ticks are slow on a
    busy machine. So a command of the client's handshake waits as long as any command may. Other
    commands get only the usual time, because they need the rest of their client's timeout to wait
    for a leader. That also goes for a handshake with commands pipelined behind it.
    """
    service = connection.service
    now_s = connection.turn.now_s
    is_lone_handshake = args[0].upper() in _HANDSHAKE and not connection.input_bytes
    # The node is `stale` once it has been without the newest users for too long to let anybody in.
    may_wait_longer = is_lone_handshake and not service.authenticator.stale
    if connection.is_late(since_s) and (
        not may_wait_longer or connection.session.has_held_longest(since_s, now_s)
    ):
        return False
    connection.hold(spec, args, min(since_s, now_s))
    service.waiting.hold(connection)
    return True


def _compiles(connection: Connection, args: list[bytes]) -> bool:
    """Return whether queueing a command may compile a script."""
    is_queued = connection.session.transaction is not None
    return is_queued and (args[0].upper() == b"SCRIPT" or _has_new_script(connection, args))


def _has_new_script(connection: Connection, args: list[bytes]) -> bool:
    scripts = connection.service.context.scripts
    return len(args) > 1 and args[0].upper() in BY_TEXT and not scripts.has(args[1])


def _look_up(connection: Connection, args: list[bytes], since_s: float) -> CommandSpec | None:
    """Return the declaration of a command that the client may call now, or None if it is held."""
    session = connection.session
    routes = connection.service.router
    if session.port is _SENTINEL:
        sentinel_port.check_known(args)
    if session.standalone and session.account and args[0].upper() in NOT_STANDALONE:
        raise validation.CommandError(NOT_STANDALONE[args[0].upper()])
    spec = validation.lookup(args, routes.protocol)
    # Until the config table shows the cluster as opened, the mode is unknown, and so are the stored
    # names of keys. The node's replicas may already serve by then.
    is_early = not routes.table.opened and spec.kind in _ON_KEYS
    # A subscriber's command waits at a barrier, or the client does not read its replies. In both
    # cases, only further commands on subscriptions may go on.
    if session.barriers and not subscribe_commands.may_follow_barrier(session, spec):
        connection.hold_for_replies(None, args)
    elif connection.output_full and not subscribe_commands.may_follow_barrier(session, spec):
        connection.hold(None, args)
    elif is_early and routes.has_buckets and not connection.is_late(since_s):
        connection.hold_for_route(None, args, since_s, router.HOLD)
    else:
        _count_call(connection, spec.name)
        if spec.name not in connection.allowed:
            authorize(connection, spec, args)
        if is_early:
            raise validation.CommandError(router.NOT_SERVED)
        if session.subscriptions:
            subscribe_commands.check_allowed(session, spec)
        return spec
    return None


def _admit(connection: Connection, spec: CommandSpec, args: list[bytes]) -> None:
    """Queue an authorized command in the transaction, or execute it."""
    session = connection.session
    turn = connection.turn
    before_bytes = connection.replies.size_bytes
    # A repeated request must not wait until its token has expired, so the patience is capped.
    if spec.kind is _ONCE and not session.sends_tokens:
        session.sends_tokens = True
        session.patience_s = min(session.patience_s, limits.TOKEN_PATIENCE_S)
        connection.sync_session()
    if session.transaction is not None:
        # Commands such as EXEC and DISCARD are executed at once. All others are queued.
        if spec.name not in transactions.EXECUTED:
            transaction_commands.queue(connection, session.transaction, spec, args)
            return
        if spec.name == b"WATCH":
            connection.reply(transactions.NO_WATCH)
            return
    if spec.kind not in _VALIDATED_BY_HANDLER:
        args = validation.admit(spec, args, connection.parser.tag)
    _execute(connection, spec, args, turn.now_s)
    if spec.kind is _LOCAL:
        reply_bytes = connection.replies.size_bytes - before_bytes
        turn.answer_budget.left_bytes -= reply_bytes * limits.REQUEST_WORK_PER_BYTE


def _retry(connection: Connection, held: Held) -> None:
    """Execute a held command. It is authorized again if the users have changed."""
    spec, args, since_s, account = held
    if spec is None:
        _on_command(connection, args, since_s)
        return
    try:
        protocol = connection.service.router.protocol
        # The cluster's protocol was not known at the first lookup. If it is too old for this
        # command, a second lookup refuses the command.
        if spec.protocol > protocol:
            validation.lookup(args, protocol)
        if account is not connection.session.account or not connection.service.authenticator.admits(
            account
        ):
            authorize(connection, spec, args)
        _execute(connection, spec, args, since_s)
    except validation.CommandError as refusal:
        _refuse(connection, args, refusal.reply)


def _reroute(connection: Connection, pending: PendingReply, commands: list[list[bytes]]) -> None:
    """Route reads again that a replica could not serve.

    In standalone mode, a direct read is one that the node tried to serve from its own replica. It
    now goes into the relay.
    """
    mode = relayed_commands if connection.replies.writing == resp.DIRECT_READ else rerouted_reads
    mode.reroute(connection, pending, commands)


def _execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Call the handler of an authorized command, unless it has to wait for users or for Lua."""
    # A connection is stale if it is older than a freeze of this process: see `node/thawing.py`.
    if connection.session.is_stale and _has_token(connection.session, spec):
        connection.close("its token may have expired while this node stood still")
    elif connection.service.authenticator.behind and _needs_newest_users(
        connection.session, spec, args
    ):
        if not _hold_for_users(connection, spec, args, since_s):
            # Raise the error instead of replying with it, so that it also ends a transaction.
            raise validation.CommandError(connection.service.authenticator.why_behind)
    # Scripts have used up their CPU time for this turn.
    elif connection.turn.scripts_wait and _runs_scripts_at_once(connection, spec, args):
        # This wait starts no deadline, but one that is already running goes on.
        connection.hold(spec, args, since_s if since_s < connection.turn.now_s else NEVER)
        connection.resume_next_turn()
    elif connection.session.port is _SENTINEL and spec.kind is Kind.SUBSCRIBE:
        sentinel_port.subscribe(connection, spec, args, since_s)
    else:
        handlers = _STANDALONE if connection.session.standalone else _CLUSTER
        handler = handlers.get(spec.name) or handlers[spec.kind]
        handler(connection, spec, args, since_s)


def _has_token(session: Session, spec: CommandSpec) -> bool:
    if session.transaction is not None and spec.name == b"EXEC":
        return session.transaction.has_token
    return spec.kind is Kind.ONCE or spec.name == ONCE


def _needs_newest_users(session: Session, spec: CommandSpec, args: list[bytes]) -> bool:
    """Return whether a command logs in, shows users or functions, or may call a function."""
    if session.transaction is not None and spec.name == b"EXEC":
        names = [it[0] for it in session.transaction.scripts]
        names += (it[0].upper() for _, _, it in session.transaction.deferred)
        return not _NEED_NEWEST_USERS.isdisjoint(names)
    # The command within `ERAFT.ONCE key token` begins at index 3.
    name = args[3] if spec.kind is Kind.ONCE and len(args) > 3 else args[0]
    return name.upper() in _NEED_NEWEST_USERS


def _runs_scripts_at_once(connection: Connection, spec: CommandSpec, args: list[bytes]) -> bool:
    """Return whether a command may compile or run a script before a group has its turn."""
    # A script without keys runs at once, to find its group.
    if spec.kind is _SCRIPT:
        return _has_new_script(connection, args) or args[2] == b"0"
    if spec.kind is _ONCE:
        return _has_new_script(connection, args[3:])
    transaction = connection.session.transaction
    return spec.group == "scripting" or (transaction is not None and bool(transaction.scripts))


def _count_call(connection: Connection, name: bytes) -> None:
    connection.service.statistics.count_call(name)
    connection.session.last_command = name


def _refuse(connection: Connection, args: list[bytes], reply: resp.ReplyError) -> None:
    """Answer a command that is not executed, and make its transaction fail too."""
    if args[0].upper() == b"EXEC":
        connection.end_transaction()
        reply = resp.ReplyError(_ABORTED_BY + without_code(reply))
    elif connection.session.transaction is not None:
        connection.session.transaction.refused = True
    elif args[0].upper() == b"WATCH" and is_limit_error(reply):
        connection.on_watch_failed()
    if connection.session.tracker is not None and connection.session.transaction is None:
        tracked_commands.end_opting(connection, connection.session.tracker)
    connection.reply(reply)


def _on_oversized(connection: Connection, name: bytes, limit: resp.Limit) -> None:
    texts = {
        resp.Limit.VALUE: b"an argument exceeds %d bytes (value_size_bytes)"
        % connection.service.value_size_bytes,
        resp.Limit.COMMAND: b"the command exceeds %d bytes" % limits.COMMAND_SIZE_BYTES,
        resp.Limit.ARGS: b"the command has more than %d arguments" % limits.COMMAND_ARGS,
    }
    connection.session.last_command = NO_COMMAND
    _refuse(connection, [name], limit_error(texts[limit]))


def _on_protocol_error(connection: Connection, reply: bytes, encoded: bytes | Literal[0]) -> None:
    connection.session.last_command = NO_COMMAND
    connection.open_reply(connection.turn.now_s).fill(encoded or resp.encode_one(reply, 2))
    connection.close("protocol error: " + reply.decode("ascii", "backslashreplace"))


def _on_redirected(connection: Connection, replies: list[bytes]) -> None:
    connection.service.statistics.plain_redirects += len(replies)
    protocol = connection.session.protocol
    now_s = connection.turn.now_s
    connection.replies.open(len(replies), protocol, now_s).fill(b"".join(replies))


def _server_command(
    connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float
) -> None:
    """Execute a command that the node answers by itself.

    EXEC is declared as such a command. After MULTI, it goes on to the transport of the mode.
    """
    session = connection.session
    if (transaction := session.transaction) is not None and spec.name == b"EXEC":
        # The group's reply lacks the results of server commands (`deferred`), or has two extra
        # items for CLIENT TRACKING NOLOOP (`origin`). An editor corrects it before it is sent.
        if transaction.deferred or transaction.origin:
            connection.editor = ExecReply(connection, transaction)
        mode = relayed_transactions if session.standalone else routed_transactions
        mode.execute(connection, transaction, spec, args, since_s)
        return
    # From this value on, `writing` names a relay queue with unanswered commands of the connection.
    is_relaying = connection.replies.writing >= resp.RELAYED_WRITES
    if is_relaying and spec.name in _AFTER_RELAYED:
        connection.hold_for_replies(spec, args)
        return
    if subscribe_commands.hold_for_messages(connection, spec, args):
        return
    value = local_commands.execute(connection, args)
    if isinstance(value, Later):
        if connection.reads:
            connection.hold(spec, args)
        elif is_relaying:
            connection.hold_for_replies(spec, args)
        else:
            _answer_later(connection, value)
    elif value is not NO_REPLY:
        connection.reply(value)
    if session.closing:
        connection.close("the client asked for it")


def _answer_later(connection: Connection, value: Later) -> None:
    """Begin a server command that has to wait, as for the metaserver. Later commands wait too."""
    pending = connection.open_reply(NEVER)
    connection.awaits = METASERVER_ASKED[connection.awaits]

    def answer(reply: Any) -> None:
        pending.resolve([reply], 0)
        if not connection.replies.closed:
            connection.awaits = DONE[connection.awaits]
            connection.resume_later()

    value.begin(answer)


def _may_block(
    connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float
) -> None:
    if not blocked_command.block(connection, spec, args):
        mode = relayed_commands if connection.session.standalone else key_commands
        mode.execute(connection, spec, args, since_s)


_BOTH_MODES: Final[dict[Kind | bytes, Handler]] = {
    Kind.LOCAL: _server_command,
    Kind.PUBLISH: relayed_commands.publish,
    Kind.SUBSCRIBE: subscribe_commands.execute,
    b"ERAFT.REPLAY": key_commands.replay,
    **dict.fromkeys((*PLAIN_POPS, *BLOCKING_COMMANDS), _may_block),
}
"""The handlers by kind of command. A handler under a command's name takes precedence."""
_CLUSTER: Final[dict[Kind | bytes, Handler]] = {
    **_BOTH_MODES,
    Kind.READ: key_commands.execute,
    Kind.WRITE: key_commands.execute,
    Kind.KEYSPACE: keyspace_scans.execute,
    Kind.SCRIPT: script_commands.execute,
    Kind.ONCE: routed_transactions.once,
    b"WATCH": routed_transactions.watch,
    b"SPUBLISH": key_commands.publish,
}
_STANDALONE: Final[dict[Kind | bytes, Handler]] = {
    **_BOTH_MODES,
    Kind.READ: relayed_commands.execute,
    Kind.WRITE: relayed_commands.execute,
    Kind.KEYSPACE: relayed_commands.execute,
    Kind.SCRIPT: relayed_commands.run_script,
    Kind.ONCE: relayed_transactions.once,
    b"WATCH": relayed_transactions.watch,
    b"FLUSHALL": relayed_commands.flush_all,
}

_CALLBACKS: Final = connection_input.Callbacks(
    on_command=partial(shortcuts.admit, _on_command),
    on_oversized=_on_oversized,
    on_protocol_error=_on_protocol_error,
    on_redirected=_on_redirected,
    on_queued=transaction_commands.on_queued,
    buffer_input=input_parsing.buffer_input,
    count_unanswered=Connection.count_unanswered,
    parse_input=input_parsing.parse_input,
    wait_for_turn=Connection.wait_for_turn,
    resume_later=Connection.resume_later,
)
