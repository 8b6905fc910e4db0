"""The script cache for EVALSHA, and the Lua that runs scripts and functions.

A node has one `Scripts`. The handlers of EVAL and SCRIPT add scripts to it, and
`execution/invocation.py` finds them there. It also knows the long scripts, which run over several
turns, so that SCRIPT KILL can stop them.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from eraft import limits
from eraft._impl import resp
from eraft.metaserver.libraries import FunctionRecord, LibraryRecord
from eraft.node.auth.authenticator import Authenticator
from eraft.node.scripts.function_cache import CachedFunction, Functions
from eraft.node.shards.long_reads import LongReads
from eraft.node.turn import Turn
from eraft.scripting import Library, Lua, Pace, Script, ScriptError, Stopped
from eraft.shardkv.errors import Aborted, CommandError

BY_TEXT: Final = frozenset((b"EVAL", b"EVAL_RO"))
BY_SHA1: Final = frozenset((b"EVALSHA", b"EVALSHA_RO"))
"""The commands whose first argument is the text of a script, and those where it is a SHA1."""
_NO_SCRIPT: Final = resp.ReplyError(b"NOSCRIPT No matching script. Please use EVAL.")


@dataclass(slots=True, frozen=True)
class LongRun:
    """A long script or function that runs, and the command that has called it."""

    script: Script | CachedFunction
    command: list[bytes]
    began_s: float


@dataclass(slots=True, eq=False)
class DryRun:
    """The dry run of a long script that names no key; see `clients/cluster/keyless_scripts.py`.

    It may have to wait for other dry runs, and be begun anew.
    """

    is_killed: bool = False


class Scripts:
    """An LRU cache of the scripts that clients have sent to this node.

    Other nodes learn of a script by `script_broadcast.py`, or from the relay. If a node lacks a
    script, the client sends it again, as after a restart of Redis. Functions are on all nodes.
    """

    def __init__(self, authenticator: Authenticator, turn: Turn, script_time_s: float) -> None:
        self.script_time_s = script_time_s
        self.dry_runs = LongReads(turn)
        """The queue of the dry runs of long scripts, which have used no key so far."""
        self.killable_dry_runs: set[DryRun] = set()
        """The dry runs that run or wait, except for transactions without a script."""
        self.functions = Functions(authenticator)
        self.cache: dict[bytes, Script] = {}
        """By SHA1 in lower-case hexadecimal digits, the most recently used one last."""
        self._newest: Script | None = None
        """The last script of `cache`, if it is known. Finding it needs no lookup."""
        self._turn = turn
        self.lua = Lua(turn.count_script)
        self._by_source: dict[bytes, Script] = {}
        self._loaded: set[bytes] = set()
        """The SHA1s of the scripts from SCRIPT LOAD. Clients count on these, so they are evicted
        last."""
        self._senders: dict[bytes, set[int]] = {}
        """By SHA1: the nodes from which a copy came. A script that a client has sent to this node
        is no copy, and is not listed."""
        self._size_bytes = 0
        # A `Pace` measures the CPU time of one long script, and stops it at its limit or when
        # killed.
        self._long: dict[Pace, LongRun] = {}
        """The long scripts that are running, the oldest first."""

    @contextmanager
    def running(
        self, pace: Pace, script: Script | CachedFunction, command: list[bytes]
    ) -> Iterator[None]:
        """Let SCRIPT KILL and FUNCTION STATS find the long script of this `with` block."""
        self._long[pace] = LongRun(script, command, self._turn.now_s)
        try:
            yield
        finally:
            del self._long[pace]

    def kill(self) -> bool:
        """Stop all long scripts and functions on this node; return whether there are any."""
        for pace in self._long:
            pace.is_killed = True
        for dry_run in self.killable_dry_runs:
            dry_run.is_killed = True
        return bool(self._long or self.killable_dry_runs)

    def describe_running_function(self) -> dict[bytes, object] | None:
        """Return the fields of FUNCTION STATS for the function that has run longest, if any."""
        for run in self._long.values():
            if isinstance(run.script, CachedFunction):
                return {
                    b"name": run.script.name,
                    b"command": run.command,
                    b"duration_ms": int(1000 * (self._turn.now_s - run.began_s)),
                }
        return None

    def add(self, source: bytes, *, loaded: bool = False) -> Script:
        """Return the script of this text, and cache it; a `loaded` one is evicted last.

        Raises:
            CommandError: it cannot be compiled.
        """
        script = self._by_source.get(source)
        if script is None:
            script = self._compile(source)
            self._make_room(len(source))
            self._by_source[source] = script
            self._size_bytes += len(source)
        self._newest = self.cache[script.sha1] = self.cache.pop(script.sha1, script)
        if loaded:
            self._loaded.add(script.sha1)
        self._senders.pop(script.sha1, None)
        return script

    def try_add(self, source: bytes) -> None:
        """Cache a script if it compiles. Otherwise the command that runs it gets an error."""
        try:  # noqa: SIM105  # `suppress` would cost more than all the rest
            self.add(source)
        except CommandError:
            pass

    def add_copy(self, source: bytes, node_id: int) -> None:
        """Cache a script that another node has loaded; raises as `add`."""
        known = self._by_source.get(source)
        # `senders` is None if a client has sent the script to this node. It then stays no copy.
        senders = set() if known is None else self._senders.get(known.sha1)
        script = self.add(source)
        if senders is not None:
            self._senders[script.sha1] = senders | {node_id}

    def remove_copies(self, node_id: int) -> None:
        """Remove the scripts that are cached only for the sake of that node."""
        for sha1, senders in list(self._senders.items()):
            senders.discard(node_id)
            if not senders:
                self._remove(sha1)

    def _compile(self, source: bytes) -> Script:
        try:
            script = Script.of(source)
            self.lua.check(script)
        except Stopped as stop:
            raise Aborted(stop.text) from None
        except ScriptError as error:
            raise CommandError(resp.ReplyError(error.text)) from None
        return script

    def _make_room(self, size_bytes: int) -> None:
        """Evict the least recently used scripts, but loaded ones only if there are no others."""
        cache = self.cache
        while len(cache) >= limits.SCRIPTS or (
            cache and self._size_bytes + size_bytes > limits.SCRIPTS_BYTES
        ):
            sha1 = next((it for it in cache if it not in self._loaded), None) or next(iter(cache))
            self._remove(sha1)

    def _remove(self, sha1: bytes) -> None:
        source = self.cache.pop(sha1).source
        self._newest = None
        self._loaded.discard(sha1)
        self._senders.pop(sha1, None)
        del self._by_source[source]
        self._size_bytes -= len(source)

    def has(self, source: bytes) -> bool:
        """Return whether the script of this text is cached, and need not be compiled."""
        return source in self._by_source

    def find(self, sha1: bytes) -> Script:
        """Return the script with this SHA1; CommandError if it is not cached."""
        if (script := self.get(sha1)) is None:
            raise CommandError(_NO_SCRIPT)
        return script

    def get(self, sha1: bytes) -> Script | None:
        """Return the script with this SHA1, None if it is not cached. That counts as a use."""
        if self._newest is not None and self._newest.sha1 == sha1:
            return self._newest
        script = self.cache.pop(sha1, None) or self.cache.pop(sha1.lower(), None)
        if script is not None:
            self._newest = self.cache[script.sha1] = script
        return script

    def clear(self) -> None:
        """Empty the script cache."""
        self.cache.clear()
        self._newest = None
        self._by_source.clear()
        self._loaded.clear()
        self._senders.clear()
        self._size_bytes = 0

    def load(self, source: bytes) -> LibraryRecord:
        """Return a function library in the form that the metaserver stores.

        Raises:
            CommandError: the library cannot be compiled or loaded.
        """
        try:
            library = Library.of(source)
            functions = self.lua.load(library)
        except ScriptError as error:
            raise CommandError(resp.ReplyError(error.text)) from None
        records = (
            FunctionRecord(
                it.name.decode("latin-1"),
                None if it.description is None else it.description.decode("latin-1"),
                tuple(sorted(flag.decode() for flag in it.flags)),
            )
            for it in sorted(functions, key=lambda it: it.name)
        )
        name = library.name.decode("latin-1")
        code = source.decode("latin-1")
        return LibraryRecord(name, code, tuple(records))
