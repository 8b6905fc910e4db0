"""The handler of EVAL, FCALL and their variants: scripts run on the leader of their keys' group."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeAlias

from eraft import limits
from eraft._impl import hashing, pending_replies, resp
from eraft.fast_syntax import READ, WRITE
from eraft.node.clients.authorization import check_permissions
from eraft.node.clients.cluster import keyless_scripts
from eraft.node.clients.cluster.keyless_scripts import Run
from eraft.node.clients.cluster.paused_router import Paused
from eraft.node.clients.cold_scripts import hold_for_rows
from eraft.node.clients.connection import Connection, PendingScript
from eraft.node.commands.function_cache import CachedFunction
from eraft.node.events.monitors import RecordedCalls
from eraft.node.replica.proposals import CLUSTER_DOWN
from eraft.node.routing import router
from eraft.node.shards.long_scripts import LongCalls
from eraft.node.shards.script_calls import ScriptCalls, TooLong
from eraft.node.shards.script_queue import ClientScript
from eraft.node.shards.shard_replica import ShardReplica
from eraft.scripting import Exceeded, Stopped
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import COMMANDS, CommandSpec, Kind
from eraft.shardkv.errors import Aborted, CommandError
from eraft.shardkv.idempotency import Request, without_sets
from eraft.shardkv.types.value_types import COLLECTIONS_PROTOCOL

Dispatch: TypeAlias = Callable[[Connection, list[bytes]], None]

BRING_SCRIPTS: Final = frozenset((b"EVAL", b"EVAL_RO"))
"""The commands that have the text of their script."""

_SCRIPT: Final = Kind.SCRIPT
_KEYS_AT: Final = 3
_WRITES: Final = resp.ReplyError(
    b"ERR Can not execute a script with write flag using *_ro command."
)
_NO_CLUSTER: Final = resp.ReplyError(
    b"ERR Can not run script on cluster, 'no-cluster' flag is set."
)


class Invocation:
    """A script or function with its keys and arguments: a `Run`."""

    def __init__(self, connection: Connection, spec: CommandSpec, args: list[bytes]) -> None:
        """Find the script of a command; CommandError if it is unknown, or may not run so."""
        self._connection = connection
        self._args = args
        self._scripts = connection.service.context.scripts
        self._script = spec.function(self._scripts, args)
        has_one = args[2] == b"1" and len(args) > _KEYS_AT  # as most have
        count = 1 if has_one else validation.count_script_keys(args)
        self.keys = args[_KEYS_AT : _KEYS_AT + count]
        self._reads_only = _reads_only(connection, self._script, spec)

    def __call__(self, calls: ScriptCalls) -> Any:
        """Return the reply; Aborted if the script has to be stopped."""
        if type(calls) is not LongCalls:
            return self._run(calls)  # a special method cannot have C types
        with self._scripts.running(calls.pace, self._script, self._args):
            return self._run(calls)

    def _run(self, calls: ScriptCalls) -> Any:
        connection, script, keys = self._connection, self._script, self.keys
        runner = calls if type(calls) is LongCalls else self._scripts
        lua, rest = runner.lua, self._args[_KEYS_AT + len(keys) :]
        calls.reads_only = self._reads_only
        calls.fast_path_commands = connection.parser.table
        calls.protocol = connection.service.router.protocol
        calls.count_receivers = connection.service.count_receivers
        if calls.protocol >= COLLECTIONS_PROTOCOL:
            calls.allowed = connection.allowed
        monitors = connection.service.monitors
        recorded = RecordedCalls(calls) if monitors.active else None
        call = calls if recorded is None else recorded
        try:
            if type(script) is CachedFunction:
                reply = lua.run_function(
                    script.library, script.name, keys, rest, call, calls.left_s, calls.allows
                )
            else:
                reply = lua.run(script, keys, rest, call, calls.left_s, calls.allows)
        except Exceeded as stop:
            raise TooLong(stop.text) from None
        except Stopped as stop:
            raise Aborted(stop.text) from None
        finally:
            used_s = runner.last_s
            calls.left_s -= used_s
        if recorded is not None:
            monitors.on_script(recorded)
        if calls.refusals:
            calls.check_reply(reply)
        if calls.protocol < COLLECTIONS_PROTOCOL:  # it may be cached with a token
            reply = without_sets(reply)
        turn = connection.turn
        if used_s >= turn.slow_s:  # other clients have waited for it
            session = connection.session
            turn.timings.slow.add(turn.wall_ms, used_s, self._args, session.addr, session.name)
        return reply


def _reads_only(connection: Connection, script: Any, spec: CommandSpec) -> bool:
    """Return whether a script is read-only if this command runs it.

    Raises:
        CommandError: its flags do not allow the command.
    """
    if not script.has_first_line:
        return "readonly" in spec.flags
    if b"no-cluster" in script.flags and not connection.session.standalone:
        raise CommandError(_NO_CLUSTER)
    if b"no-writes" in script.flags:
        return True
    if "readonly" in spec.flags:
        raise CommandError(_WRITES)
    return False


def admit_or(dispatch: Dispatch, connection: Connection, args: list[bytes]) -> None:
    """Admit a script on the fast path, or pass the command to the dispatch of the slow path."""
    spec = find_ready(connection, args)
    if spec is None:
        dispatch(connection, args)
        return
    turn, parser, name = connection.turn, connection.parser, spec.name
    turn.answer_budget.left_bytes -= limits.REQUEST_WORK_BYTES
    calls = parser.calls.get(name) or parser.calls.setdefault(name, pending_replies.Calls())
    calls.admitted += 1
    connection.session.last_command = name
    try:
        execute(connection, spec, args, turn.now_s)
    except CommandError as refusal:
        connection.reply(refusal.reply)


def find_ready(connection: Connection, args: list[bytes]) -> CommandSpec | None:
    """Return the declaration of a script command that dispatch would pass straight to `execute`.

    None if it may have to refuse, queue or hold the command: a script without keys runs at once,
    and a new one is compiled at once.
    """
    if len(args) <= _KEYS_AT or connection.parser.tag:
        return None
    spec = COMMANDS.get(args[0]) or COMMANDS.get(args[0].upper())
    if spec is None or spec.kind is not _SCRIPT or args[2] == b"0":
        return None
    service, name = connection.service, spec.name
    if (
        not (name in connection.allowed or _allows_only_key(connection, spec, args))
        or connection.session.transaction is not None
        or connection.watch_pending
        or not connection.parser.fast
        or service.authenticator.behind
        or spec.protocol > service.router.protocol
        or (name in BRING_SCRIPTS and not service.context.scripts.has(args[1]))
    ):
        return None
    return spec


def _allows_only_key(connection: Connection, spec: CommandSpec, args: list[bytes]) -> bool:
    """Return whether a script has one key, on which a user with key patterns may call it."""
    rights = READ if "readonly" in spec.flags else READ | WRITE
    account = connection.session.account
    return (
        args[2] == b"1"
        and connection.parser.table.matches(args[_KEYS_AT], rights)
        and account is not None
        and spec.name in account.permissions.commands
    )


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Have a script run by the leader of the group that its keys belong to."""
    run = Invocation(connection, spec, args)
    keys = run.keys
    if len(keys) > 1 or (keys and len(keys[0]) > limits.KEY_SIZE_BYTES):  # one short key passes
        validation.check_key_list(keys)
    if not keys:
        then = partial(_submit_keyless, connection, run, spec, args)
        keyless_scripts.execute(connection, run, spec, args, since_s, then)
        return
    bucket = hashing.bucket_of(keys[0])
    batches = connection.service.batches
    shard = batches.shards[batches.admit[bucket]]
    if (
        shard is None
        or not shard.read_times.slow
        or not hold_for_rows(connection, shard, keys, spec, args, since_s)
    ):
        submit(connection, bucket, run, spec, args, since_s)


def _submit_keyless(
    connection: Connection,
    run: Run,
    spec: CommandSpec,
    args: list[bytes],
    bucket: int,
    since_s: float,
) -> None:
    submit(connection, bucket, run, spec, args, since_s)


def submit(
    connection: Connection,
    bucket: int,
    run: Run,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
    once: Request | None = None,
) -> None:
    """Queue a script at the group that owns the bucket, or hold or refuse it."""
    if connection.reads:
        connection.hold(spec, args)
        return
    # A script runs before all other commands of its entry, and a write may yet be routed to
    # another group. So only earlier scripts need no reply: they have run.
    unanswered = connection.replies.last_unanswered
    if unanswered is not None and type(unanswered) is not PendingScript:
        connection.hold_for_replies(spec, args)
        return
    if connection.hold_for_room(spec, args):
        return
    turn, batches = connection.turn, connection.service.batches
    since_s = min(since_s, turn.now_s)
    shard = batches.shards[batches.admit[bucket]]
    if shard is None or (since_s < turn.now_s and connection.is_late(since_s)):
        shard = _route(connection, bucket, spec, args, since_s)
        if shard is None:
            return
    connection.hold_for_group(spec, args, since_s)
    check = partial(check_permissions, connection, b"lua")
    script = ClientScript(connection, check, bucket, since_s + turn.hold_s, once)
    script.run, queue = run, shard.scripts
    queue.add(script)


def _route(
    connection: Connection, bucket: int, spec: CommandSpec, args: list[bytes], since_s: float
) -> ShardReplica | None:
    """Return the replica that may run a script though its bucket takes no fast-path writes.

    Without such a replica, the script is held or refused.
    """
    service = connection.service
    decision = connection.route(bucket, write=True)  # a read-only script needs the leader, too
    if (
        isinstance(decision, Paused)
        and "readonly" in spec.flags
        and not service.context.pause.stops(write=False)
    ):
        decision = decision.then or decision
    if isinstance(decision, router.Hold):
        connection.hold_for_route(spec, args, since_s, decision)
    elif isinstance(decision, router.Serve):
        shard = service.batches.shard(decision.gid)
        refusal = shard.refusal_of_all or (CLUSTER_DOWN if connection.is_late(since_s) else None)
        if refusal is None:
            return shard
        connection.reply(refusal)
    else:
        connection.reply(decision.reply)
    return None
