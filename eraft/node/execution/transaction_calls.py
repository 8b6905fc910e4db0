"""The execution of a transaction's commands on a write set.

A transaction that has a script, or that might meet a limit half-way, cannot be logged as it is.
`WriteSetRequest` calls `run_transaction` for it. At a limit this raises Aborted: the write set is
dropped, and the transaction is refused without any effect.
"""

from __future__ import annotations

from typing import Any

from eraft import limits
from eraft._impl import apply, fast_calls, resp
from eraft.node.execution.caller import Caller
from eraft.node.execution.invocation import Invocation
from eraft.node.shards.script_calls import ScriptCalls, TooLong
from eraft.shardkv import pubsub
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.fast_commands import all_commands
from eraft.shardkv.command_table.specs import CommandSpec, Kind, spec_of
from eraft.shardkv.errors import REPLY_TOO_LARGE, Aborted
from eraft.shardkv.transactions import KEYLESS, ORIGIN

_TOO_LONG = b"the scripts of the transaction take too long together (%g ms)"
_WORK_PER_COST = 4
"""A transaction's work limit is multiplied by this. The limit assumes one copy of each value, but a
write set counts every copy on the way from the store to the new row."""


def run_transaction(caller: Caller, commands: bytes, watched: bytes, calls: ScriptCalls) -> Any:
    """Execute a transaction; return its replies, or the null array if a watched key has changed."""
    calls.work_limit_bytes *= _WORK_PER_COST
    if calls.changed(watched):
        return resp.NO_ARRAY
    replies: list[Any] = []
    size_bytes = 0
    call = AdmittedCalls(caller, calls)
    offset = 0
    while offset < len(commands):
        part, offset = apply.read_command(commands, offset)
        # Charge each command. Otherwise any number of cheap commands would fit in one turn.
        if calls.fast is not None:
            calls.fast.left_bytes -= limits.PART_WORK_BYTES
        replies.append(call(part))
        size_bytes += len(resp.encode(replies, len(replies) - 1, len(replies), 2))
        if size_bytes > limits.REPLY_SIZE_BYTES:
            raise Aborted(REPLY_TOO_LARGE)
    # The logged command needs a key to name its bucket. Compiled handlers note theirs in `call`.
    calls.key = calls.key or call.key
    return replies


class AdmittedCalls(fast_calls.CallsBase):
    """Executes admitted commands: by a compiled handler if possible, or else by `call_declared`.

    Unlike the calls of a script, they need no checks. They were validated and authorized when the
    client sent them.
    """

    def __init__(self, caller: Caller, calls: ScriptCalls) -> None:
        self._caller = caller
        self._calls = calls
        self.fast = calls.fast
        self.bucket = calls.bucket
        self.writes = calls.writes
        self.fast_path_commands = all_commands()
        self.key = b""
        self.tag = b""
        self.reads_only = False

    def call_declared(self, args: list[bytes]) -> Any:
        """Execute a command that has no compiled handler."""
        calls = self._calls
        # `_ORIGIN` names a client with CLIENT TRACKING NOLOOP, which is not told of its own writes.
        if args[0] == ORIGIN:
            calls.origin = calls.origin or int(args[1])
        if args[0] in KEYLESS:
            return KEYLESS[args[0]](args, calls.now_ms)
        if args[0] in pubsub.LOGGED:
            return calls.add_message(args)
        spec = spec_of(args)
        return self._script(spec, args) if spec.kind is Kind.SCRIPT else calls.execute(spec, args)

    def _script(self, spec: CommandSpec, args: list[bytes]) -> Any:
        """Run a script of the transaction. All of its scripts share one time limit."""
        calls = self._calls
        turn = self._caller.context.turn
        if calls.left_s <= 0:
            raise TooLong(_TOO_LONG % (1000 * limits.TRANSACTION_SCRIPTS_S))
        before_s = turn.scripts_s
        try:
            invocation = Invocation(self._caller, spec, args)
        except Aborted:
            raise
        except validation.CommandError as refusal:
            return refusal.reply
        finally:
            calls.left_s -= turn.scripts_s - before_s  # compiling the script counts too
        return invocation.run(calls)
