"""Scripts and transactions that name no key, in cluster mode.

Such a request has no bucket by which the node could route it. So the node first makes a dry run,
which has no data and stops at the first key that the script uses. The request then goes to the
group of that key, and runs again there. If the script uses no key, the dry run gives its reply.

`script_commands.py` and `routed_transactions.py` call `execute`.

In this file, `calls.bucket` is -1 until the script has used a key. A script that is too much for
one turn raises `TooLong`, and runs again in slices, with `LongCalls`.
"""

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
"""Queues a request at the group of a bucket. The second argument is the request's `since_s`."""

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
    """Answer a script that uses no key, or else submit it with the bucket of its first key.

    If the dry run takes several turns, the command is held. No group waits for it meanwhile.
    """
    # A dry run has no write set and no bucket. `int` only stands in for the function that returns
    # the epoch of a bucket's last move, which a dry run does not need.
    calls = ScriptCalls(None, -1, int, connection.turn.wall_ms)
    try:
        reply = request.run(calls)
    except TooLong:
        if connection.reads:
            connection.hold(spec, args)
        else:
            # The connection parses nothing more until `conclude` ends the dry run.
            connection.hold_for_group(spec, args, since_s)
            held_s = since_s if since_s < connection.turn.now_s else NEVER
            scripts = connection.service.context.scripts
            dry_run = DryRun()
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
    """Choose a bucket for a script that has only published, if possible one that is served here."""
    if calls.writes.count:
        # Each of these tables has a byte for each bucket, which is 1 if the group serves it.
        served = (it.state_machine.ownership.served for it in connection.service.batches.led)
        calls.bucket = next((it.index(1) for it in served if 1 in it), 0)


def _slices(
    connection: Connection, request: WriteSetRequest, submit: Submit, held_s: float, dry_run: DryRun
) -> Generator[None, None, None]:
    """Make a long dry run, one slice at each step. Then answer the request, or submit it.

    `held_s` is the time since which the request has waited for a leader. It is NEVER during the
    request's first dry run.
    """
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
        connection.held = None
        # End the wait that `hold_for_group` began. `submit` may then begin another one.
        connection.awaits = RESUMED[DONE[connection.awaits]]
        if dry_run.is_killed:
            connection.reply(_KILLED)
        elif calls.bucket < 0:
            connection.reply(reply)
        else:
            submit(calls.bucket, held_s)
        # If `submit` has held the script again, resuming now would only repeat its dry run.
        if connection.held is None:
            connection.resume_later()

    try:
        reply = yield from while_wanted(run_long, is_wanted)
        if not connection.closed:
            conclude(reply)
    except Exception as error:
        connection.close_on_error(error)
    # This is not in a `finally`. `LongReads` may close this generator after a trial and begin it
    # again later, and SCRIPT KILL has to find the dry run meanwhile.
    scripts.killable_dry_runs.discard(dry_run)
