"""Scripts and transactions that name no key: a dry run finds their bucket, or their reply."""

from __future__ import annotations

from collections.abc import Callable, Generator
from functools import partial
from typing import Any, Final, TypeAlias

from eraft.node.clients.client_states import DONE, RESUMED
from eraft.node.clients.connection import Connection
from eraft.node.execution.write_sets import WriteSetRequest
from eraft.node.replica.proposals import NEVER
from eraft.node.scripts.script_cache import DryRun
from eraft.node.shards.long_scripts import LongCalls, while_wanted
from eraft.node.shards.script_calls import ScriptCalls, TooLong
from eraft.scripting import Stopped
from eraft.scripting.pace import KILLED
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.errors import Aborted
from eraft.shardkv.fiber import YieldTurn

Submit: TypeAlias = Callable[[int, float], object]
"""Queues a request at the group of a bucket; the second argument is the time when its turn came."""

_KILLED: Final = Aborted(Stopped(KILLED).text).reply


def execute(
    connection: Connection,
    request: WriteSetRequest,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
    submit: Submit,
    *,
    is_killable: bool = True,
) -> None:
    """Answer a script that uses no key, or submit it with the bucket of its first one.

    It is held if that takes several turns. No group waits for it meanwhile.
    """
    calls = ScriptCalls(None, -1, int, connection.turn.wall_ms)
    try:
        reply = request.run(calls)
    except TooLong:
        if connection.reads:
            connection.hold(spec, args)
        else:
            connection.hold_for_group(spec, args, since_s)
            held_s = since_s if since_s < connection.turn.now_s else NEVER
            scripts, dry_run = connection.service.context.scripts, DryRun()
            if is_killable:
                scripts.killable_dry_runs.add(dry_run)
            scripts.dry_runs.add(partial(_slices, connection, request, submit, held_s, dry_run))
        return
    except Aborted as end:
        reply = end.reply
    else:
        _place_messages(connection, calls)
    if calls.bucket < 0:
        connection.reply(reply)
    else:
        submit(calls.bucket, since_s)


def _place_messages(connection: Connection, calls: ScriptCalls) -> None:
    """Give a script that has only published a bucket: if possible one that is served here."""
    if calls.writes.count:
        served = (it.state_machine.ownership.served for it in connection.service.batches.led)
        calls.bucket = next((it.index(1) for it in served if 1 in it), 0)


def _slices(
    connection: Connection, request: WriteSetRequest, submit: Submit, held_s: float, dry_run: DryRun
) -> Generator[None, None, None]:
    """`held_s` is since when it waits for a leader, NEVER before its first dry run has ended."""
    scripts = connection.service.context.scripts
    calls = LongCalls(None, -1, int, connection.turn.wall_ms)

    def run_long(yield_turn: YieldTurn) -> Any:
        with calls.paced(None, yield_turn, scripts.script_time_s):
            try:
                reply = request.run(calls)
            except Aborted as end:
                return end.reply
            _place_messages(connection, calls)
            return reply

    def is_wanted() -> bool:
        return not (connection.closed or dry_run.is_killed)

    def conclude(reply: Any) -> None:
        if connection.session.transaction is not None:  # the held command is its EXEC
            connection.end_transaction()
        connection.held, connection.awaits = None, RESUMED[DONE[connection.awaits]]
        if dry_run.is_killed:
            connection.reply(_KILLED)
        elif calls.bucket < 0:
            connection.reply(reply)
        else:
            submit(calls.bucket, held_s)
        if connection.held is None:  # a held script would only repeat its dry run
            connection.resume_later()

    try:
        reply = yield from while_wanted(run_long, is_wanted)
        if not connection.closed:
            conclude(reply)
    except Exception as error:
        connection.close_on_error(error)
    scripts.killable_dry_runs.discard(dry_run)  # not in `finally`: a dropped trial waits again
