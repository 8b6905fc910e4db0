"""One call of a Lua script or function: EVAL, FCALL or one of their variants.

An `Invocation` finds the script, checks its flags, and runs it in the node's Lua with a
`ScriptCalls` behind `redis.call`. `WriteSetRequest` and transactions run it. The handlers in
`clients/` also make one, to refuse a wrong command before it waits in a queue.
"""

from __future__ import annotations

from typing import Any, Final

from eraft import features
from eraft._impl import resp
from eraft.node.events.monitors import RecordedCalls
from eraft.node.execution.caller import Caller
from eraft.node.legacy.cached_replies import without_sets
from eraft.node.scripts.function_cache import CachedFunction
from eraft.node.scripts.script_cache import BY_SHA1
from eraft.node.shards.long_scripts import LongCalls
from eraft.node.shards.script_calls import ScriptCalls, TooLong
from eraft.scripting import Exceeded, Lua, Stopped
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import COMMANDS, CommandSpec, Kind
from eraft.shardkv.errors import Aborted, CommandError

SCRIPTS: Final = {name: spec for name, spec in COMMANDS.items() if spec.kind is Kind.SCRIPT}
"""The commands that run a script or function, by name."""
# The keys begin at this index of the arguments, behind the name, the script and the count.
KEYS_AT: Final = 3
# The same as a C variable, which is faster, but which other modules cannot import.
_KEYS_AT: Final = KEYS_AT
_FEW_KEYS: Final = {b"%d" % count: count for count in range(100)}
_WRITES: Final = resp.ReplyError(
    b"ERR Can not execute a script with write flag using *_ro command."
)
_NO_CLUSTER: Final = resp.ReplyError(
    b"ERR Can not run script on cluster, 'no-cluster' flag is set."
)


def count_keys(args: list[bytes]) -> int:
    """Return the number of keys in a command that runs a script; CommandError if it is wrong."""
    count = _FEW_KEYS.get(args[_KEYS_AT - 1], -1)
    if 0 <= count <= len(args) - _KEYS_AT:
        return count
    return validation.count_script_keys(args)


class Invocation:
    """A script or function with its keys and arguments."""

    def __init__(self, caller: Caller, spec: CommandSpec, args: list[bytes]) -> None:
        """Find the script; CommandError if it is unknown, or if its flags forbid this command."""
        self._front = caller.front
        self._session = caller.session
        self._monitors = caller.monitors
        self._scripts = caller.context.scripts
        # The declared function of EVAL and its variants only finds or compiles the script.
        self._script = spec.function(self._scripts, args)
        if caller.on_found and spec.name in BY_SHA1:
            caller.on_found(self._script)
        self._args = args
        self.keys = args[_KEYS_AT : _KEYS_AT + count_keys(args)]
        self._reads_only = _reads_only(caller, self._script, spec)

    def take(self, args: list[bytes]) -> bool:
        """Reuse this invocation for a command; False if that has another name or script."""
        if args is not self._args:
            if args[0] != self._args[0] or args[1] != self._args[1]:
                return False
            self.keys = args[_KEYS_AT : _KEYS_AT + count_keys(args)]
            self._args = args
        return True

    def run(self, calls: ScriptCalls) -> Any:
        """Return the reply; Aborted if the script has to be stopped."""
        # A long script runs over several turns, in a Lua of its own. SCRIPT KILL has to find it.
        if type(calls) is not LongCalls:
            return self._run(calls, self._scripts.lua)
        with self._scripts.running(calls.pace, self._script, self._args):
            return self._run(calls, calls.lua)

    def _run(self, calls: ScriptCalls, lua: Lua) -> Any:
        script = self._script
        keys = self.keys
        monitors = self._monitors
        rest = self._args[_KEYS_AT + len(keys) :]
        calls.reads_only = self._reads_only
        if (account := self._session.account) is not None:
            calls.fast_path_commands = account.permissions.fast_commands
        # MONITOR shows the script's calls, on this node or on the front that has relayed the
        # script.
        is_shown = monitors.active or self._front in monitors.fronts
        recorded = RecordedCalls(calls) if is_shown else None
        call = calls if recorded is None else recorded
        try:
            if type(script) is CachedFunction:
                reply = lua.run_function(
                    script.library, script.name, keys, rest, call, calls.left_s, calls.allows
                )
            else:
                reply = lua.run(script, keys, rest, call, calls.left_s, calls.allows)
        # The script has met a limit of time or memory that is higher for a long script. So the
        # caller may run it again as one.
        except Exceeded as stop:
            raise TooLong(stop.text) from None
        except Stopped as stop:
            raise Aborted(stop.text) from None
        finally:
            calls.left_s -= lua.last_s
        if recorded is not None:
            monitors.on_script(recorded, self._front)
        # If the script has ended with an error that only eraft gives, it is aborted without effect.
        if calls.refusals:
            calls.check_reply(reply)
        # The reply may be cached with a token, and nodes of this protocol cannot decode a set.
        if calls.protocol < features.COLLECTIONS:
            reply = without_sets(reply)
        return reply


def _reads_only(caller: Caller, script: Any, spec: CommandSpec) -> bool:
    """Return whether a script is read-only if this command runs it.

    Raises:
        CommandError: its flags do not allow the command.
    """
    # A script without a first line such as `#!lua flags=...` has no flags.
    if not script.has_first_line:
        return "readonly" in spec.flags
    if b"no-cluster" in script.flags and not caller.session.standalone:
        raise CommandError(_NO_CLUSTER)
    if b"no-writes" in script.flags:
        return True
    if "readonly" in spec.flags:
        raise CommandError(_WRITES)
    return False
