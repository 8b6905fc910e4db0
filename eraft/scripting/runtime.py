"""Execution of Lua scripts, one after the other, in a runtime that lives until one is interrupted.

The node uses only the class `Lua`. It owns a `Runtime`, and replaces that when a script has been
interrupted. `Runtime` is the Python side of `sandbox.lua`: it caches compiled scripts, passes
arguments and replies in *parts* of limited size, and executes the commands that a script calls.

Lua handles a failed allocation, but Python's calls into Lua do not: the process would end. So a
runtime keeps a *reserve* of memory beyond the limit of scripts, and three rules protect it. The
size of each value is estimated before it is passed (`_make_room`). Lua itself may not use the
reserve (`need_memory` in sandbox.lua). No script begins in a runtime that `is_full`.

The *guard* is the Lua hook that stops a script at its limits of time and instructions. A script
that needs more than one turn is run again as a *long script*. That has higher limits, and a `Pace`
that cuts it into slices. The *words* of a command are its name and arguments. A *flat list* holds a
nested reply as pairs of tag and value: see `values.py`.
"""

import logging
from collections import OrderedDict
from collections.abc import Callable
from hashlib import sha1
from math import copysign, inf
from typing import Any, Final, TypeVar

import lupa.lua51  # type: ignore[import-untyped]

from eraft import limits
from eraft._impl import bind_lua, preload_lua, resp
from eraft.errors import RequestError
from eraft.scripting.bytecode import Bytecode, rewrite
from eraft.scripting.library import Function, Library
from eraft.scripting.pace import Pace
from eraft.scripting.sandbox import load_sandbox
from eraft.scripting.script import Exceeded, Script, ScriptError, Stopped
from eraft.scripting.values import flatten, integer, unflatten

__all__ = ["Lua"]

preload_lua()

# A runtime caches this many compiled scripts, and this many loaded libraries. It compiles or loads
# any other again when that is called.
SCRIPTS_COMPILED = 512
LIBRARIES_LOADED = 64
Result = TypeVar("Result")
Call = Callable[[list[bytes]], resp.Reply]
Authorize = Callable[[list[bytes]], bool | None]
"""Returns whether the script may call a command, None if there is no such command."""

NO_MEMORY: Final = "not enough memory"
"""Lua's error for a failed allocation."""

_PART: Final = 500
"""At most this many values pass between Python and Lua in one call. sandbox.lua has the same."""

_SMALL_BYTES: Final = 64 * limits.KIB
"""A part of up to this size fits into the reserve, so it is passed without a check of memory."""

_RESERVE_BYTES: Final = limits.MIB
"""The reserve is this plus a quarter of the memory limit. It needs that quarter because any new
string can make Lua double its table of strings."""

_ENDLESS: Final = limits.COUNT_LIMIT
"""The limit on the instructions of a long script, which is none in effect."""

_NO_COMMAND: Final = resp.ReplyError(
    b"ERR Please specify at least one argument for this redis lib call"
)
_NOT_WORDS: Final = b"Lua redis lib command arguments must be strings or integers"
_UNKNOWN: Final = b"Invalid command passed to redis.acl_check_cmd()"
_LOADING_LATE: Final = b"ERR Error registering functions: ERR FUNCTION LOAD timeout"

_STOP: Final = (-1, 0)
"""Tells Lua to end the script."""

_LOG_LEVELS: Final = (logging.DEBUG, logging.DEBUG, logging.INFO, logging.WARNING)

_logger = logging.getLogger(__name__)


class Interrupted(Exception):
    """Lua was ended at an arbitrary point, and the runtime is unusable. The text is the cause."""


class _TimedOut(Exceeded):
    """A script has used up its CPU time or its instructions."""


def _stopped(cause: str, limit_s: float, memory_bytes: int) -> Stopped:
    """Return the error for the cause of an interruption. Any other cause is already its text."""
    if cause == "it takes too long":
        return _TimedOut(f"it takes more than {limit_s * 1000:.4g} ms of CPU time")
    if cause == "too many instructions":
        return _TimedOut(f"it executes more than {limits.SCRIPT_INSTRUCTIONS} Lua instructions")
    if cause == NO_MEMORY:
        return Exceeded(f"it needs more than {memory_bytes} bytes of memory")
    return Stopped(cause)


class Lua:
    """Runs any number of scripts.

    An interruption can leave the sandbox in any state, so the next script gets a new runtime.
    """

    def __init__(
        self, count_time: Callable[[float], object] = float, pace: Pace | None = None
    ) -> None:
        """`count_time` is called after each script, with its CPU time in seconds.

        Its default, `float`, has no effect.

        With a `pace`, this runs long scripts: the pace limits their time, and they get more memory.
        """
        self.last_s = 0.0
        """The CPU time of the last script."""
        self._pace = pace
        self._runtime: Runtime | None = None  # made when there is a first script
        self._count_time = count_time

    def close(self) -> None:
        """Free the memory of the runtime at once."""
        if self._runtime is not None:
            self._runtime.close()
            self._runtime = None

    def check(self, script: Script) -> None:
        """Raise ScriptError if the script cannot be compiled."""
        self._attempt(limits.SCRIPT_COMPILE_S, Runtime.compile, (script,))

    def load(self, library: Library) -> list[Function]:
        """Return the functions of a library; ScriptError if it does not work."""
        try:
            return self._attempt(limits.SCRIPT_COMPILE_S, Runtime.load, (library,))
        except _TimedOut:
            raise ScriptError(_LOADING_LATE) from None

    def run(
        self,
        script: Script,
        keys: list[bytes],
        args: list[bytes],
        call: Call,
        limit_s: float = inf,
        authorize: Authorize = bool,
    ) -> resp.Reply:
        """Return the reply of the script, which executes its commands with `call`.

        `call` returns an error reply for an error that the script may handle. If `call` raises, the
        script ends, and this method raises the same exception. The runtime survives that only for a
        `RequestError` or `Stopped`.

        `limit_s` lowers the time limit for this script. `authorize` answers `redis.acl_check_cmd`,
        and by default allows everything, because `bool` is true for any command.

        Raises:
            Stopped: the script met a limit that Redis does not have. It cannot catch that.
                It is an `Exceeded` if a long script would have a higher limit.
        """
        return self._answer(limit_s, Runtime.run, (script, keys, args, call, authorize))

    def run_function(
        self,
        library: Library,
        name: bytes,
        keys: list[bytes],
        args: list[bytes],
        call: Call,
        limit_s: float = inf,
        authorize: Authorize = bool,
    ) -> resp.Reply:
        """Return the reply of a function that the library has; otherwise like `run`."""
        return self._answer(
            limit_s, Runtime.run_function, (library, name, keys, args, call, authorize)
        )

    def _answer(
        self, limit_s: float, action: Callable[..., resp.Reply], args: tuple[Any, ...]
    ) -> resp.Reply:
        try:
            return self._attempt(limit_s, action, args)
        except Stopped:
            raise
        except ScriptError as error:
            return resp.ReplyError(error.text)

    def _attempt(
        self, limit_s: float, action: Callable[..., Result], args: tuple[Any, ...]
    ) -> Result:
        """Run a method of `Runtime` under the guard, and drop a runtime that it has spoiled."""
        pace = self._pace
        if self._runtime is None:
            self._runtime = Runtime(pace)
        runtime = self._runtime
        guard = runtime.guard
        spoiled = False
        limit_s = min(limit_s, limits.SCRIPT_TIME_S)
        if pace is None:
            guard.begin(limits.SCRIPT_INSTRUCTIONS, limit_s)
        else:
            guard.begin(_ENDLESS, pace.renew(), runtime.renew)
        try:
            return action(runtime, *args)
        except Interrupted as error:
            spoiled = True
            raise _stopped(str(error), limit_s, runtime.memory_bytes) from None
        except BaseException as error:
            spoiled = not isinstance(error, (ScriptError, RequestError))
            raise
        finally:
            if spoiled or runtime.is_full():
                self.close()
                if pace is None:
                    self._runtime = Runtime(None)  # takes milliseconds, charged to this script
            self.last_s = used_s = guard.used_s()
            self._count_time(used_s)


class Runtime:
    """A Lua runtime with its sandbox."""

    def __init__(self, pace: Pace | None) -> None:
        self._error: Final = lupa.lua51.LuaError
        self._pace = pace
        self.memory_bytes = limits.LONG_SCRIPT_MEMORY_BYTES if pace else limits.SCRIPT_MEMORY_BYTES
        self._reply_items = limits.LONG_SCRIPT_REPLY_ITEMS if pace else limits.SCRIPT_REPLY_ITEMS
        self._lua: Any = lupa.lua51.LuaRuntime(
            encoding=None,
            attribute_handlers=(_no_attribute, _no_attribute),
            register_eval=False,
            register_builtins=False,
            unpack_returned_tuples=True,
            max_memory=self.memory_bytes + self.memory_bytes // 4 + _RESERVE_BYTES,
        )
        # `calls` wraps the functions that cross between the languages: `leave` those that Lua
        # calls, and `enter` those that Python calls. Its `target` executes the script's commands.
        guard, calls = bind_lua(self._lua)
        self.guard: Any = guard
        self._compiled: Final[OrderedDict[bytes, None]] = OrderedDict()
        """The SHA1 of the scripts that Lua has in compiled form."""
        self._last_script: Script | None = None
        """The script that was compiled or used last. Running it again needs no lookup."""
        self._libraries: Final[OrderedDict[bytes, list[Function]]] = OrderedDict()
        self._calls: Any = calls
        self._authorize: Authorize = _no_call
        self._protocol = 2
        self._words: list[Any] = []
        """The first words of a command with many words, which Lua passes ahead in parts."""
        self._parts: list[Any] = []
        """The flat list of a command's reply that Lua has yet to fetch, in reverse order."""
        self._logged = 0
        self._failure: BaseException | None = None
        python: dict[bytes, Callable[..., Any]] = {
            b"any_command": self._command,
            b"may_call": self._may_call,
            b"words": self._take_words,
            b"more": self._part,
            b"sha1hex": _sha1hex,
            b"log": self._log,
            b"rewrite": self._rewrite,
            b"set_protocol": self._set_protocol,
        }
        callbacks = {name: calls.leave(method) for name, method in python.items()}
        # `new_command` is a factory, with which sandbox.lua makes `redis.call` and `redis.pcall`.
        # These execute a command through `any_command`. But in compiled code, they pass a short
        # command straight to `target`, and its reply through `_convert`.
        callbacks[b"new_command"] = calls.leave_for_commands(self._convert)
        box = load_sandbox(self._lua, callbacks, guard, calls, self.memory_bytes)
        self._box = {name: calls.enter(function) for name, function in box.items()}

    def close(self) -> None:
        """Free the memory at once: Lua and Python refer to each other."""
        self._lua = self.guard = self._calls = None
        self._box.clear()

    def is_full(self) -> bool:
        """Tell whether half of the memory is in use, also after a collection."""
        half = self.memory_bytes // 2
        if self._lua.get_memory_used() < half:
            return False
        try:
            self._enter(b"clear", ())
        except Interrupted:  # the limits of the last script still apply
            return True
        return bool(self._lua.get_memory_used() >= half)

    def compile(self, script: Script) -> None:
        """Compile the script and cache it in Lua; ScriptError if it cannot be compiled."""
        compiled = self._compiled
        if script.sha1 not in compiled:
            code = self._code(
                script.body, b"@user_script", b"ERR Error compiling script (new function): "
            )
            self._enter(b"load_script", (script.sha1, code.code, code.had_tail_calls))
            compiled[script.sha1] = None
            if len(compiled) > SCRIPTS_COMPILED:
                self._enter(b"forget_script", (compiled.popitem(last=False)[0],))
        else:
            compiled.move_to_end(script.sha1)
        self._last_script = script

    def run(
        self, script: Script, keys: list[bytes], args: list[bytes], call: Call, authorize: Authorize
    ) -> resp.Reply:
        """Return the script's reply; `Interrupted` or `Stopped` at a limit."""
        if script is not self._last_script:
            self.compile(script)
        values = self._begin(keys + args, call, authorize)
        sha1 = script.sha1
        return self._reply(self._enter(b"run", (sha1, len(keys), *values)), sha1)

    def load(self, library: Library) -> list[Function]:
        """Return the functions of a library; ScriptError if it does not work."""
        functions = self._libraries.get(library.sha1)
        if functions is not None:
            self._libraries.move_to_end(library.sha1)
            return functions
        code = self._code(library.body, b"@user_function", b"ERR Error compiling function: ")
        self._begin([], _no_call, _no_call)
        loaded = self._enter(b"load_library", (library.sha1, code.code, code.had_tail_calls))
        found = self._reply(loaded, None)
        if isinstance(found, resp.ReplyError):
            raise ScriptError(b"ERR Error registering functions: " + found)
        if not found:
            raise ScriptError(b"ERR No functions registered")
        functions = [
            Function(name, description, frozenset(flags)) for name, description, flags in found
        ]
        self._libraries[library.sha1] = functions
        if len(self._libraries) > LIBRARIES_LOADED:
            self._enter(b"forget_library", (self._libraries.popitem(last=False)[0],))
        return functions

    def run_function(
        self,
        library: Library,
        name: bytes,
        keys: list[bytes],
        args: list[bytes],
        call: Call,
        authorize: Authorize,
    ) -> resp.Reply:
        """Return the reply of a function of the library; otherwise like `run`."""
        self.load(library)
        values = self._begin(keys + args, call, authorize)
        result = self._enter(b"run_function", (library.sha1, name, len(keys), *values))
        return self._reply(result, name)

    def _code(self, body: bytes, chunk_name: bytes, failed: bytes) -> Bytecode:
        """Return the byte code of a text; ScriptError if it cannot be compiled."""
        self._make_room(len(body))
        dump, problem = self._enter(b"parse", (body, chunk_name))
        if dump is None:
            raise ScriptError(failed + problem)
        code = rewrite(dump)
        self._make_room(len(code.code))
        return code

    def _begin(self, values: list[bytes], call: Call, authorize: Authorize) -> list[bytes]:
        """Prepare a run. Return its arguments if they are few and small, to be passed directly.

        Otherwise this passes them to Lua ahead, in parts, and returns an empty list.
        """
        self._calls.target = call
        self._authorize = authorize
        self._protocol = 2
        self._logged = 0
        if len(values) <= _PART and _estimate_bytes(values) <= _SMALL_BYTES:
            return values
        for start in range(0, len(values), _PART):
            part = values[start : start + _PART]
            self._make_room(_estimate_bytes(part))
            self._enter(b"add", tuple(part))
        return []

    def _reply(self, result: Any, name: bytes | None) -> resp.Reply:
        """Convert what `send` or `finish` in sandbox.lua has returned into a reply.

        That is a single value, or a tuple of one of these forms:

            (None, *flat)                  a whole flat list: see `values.py`
            (True, count, *flat)           the first part of a flat list of `count` values
            (False, text, source, line)    an error, which is reported with the script's `name`
        """
        if type(result) is not tuple:
            return integer(result) if isinstance(result, float) else result
        if result[0] is None:  # a whole flat list
            return unflatten(iter(result[1:]))
        if result[0]:
            _, count, *flat = result
            while len(flat) < count:
                flat += self._enter(b"part_from", (len(flat) + 1,))
            return unflatten(iter(flat))
        _, text, source, line = result
        if not source or name is None:
            return resp.ReplyError(text)
        return resp.ReplyError(b"%b script: %b, on %b:%d." % (text, name, source, line))

    def _enter(self, name: bytes, args: tuple[Any, ...]) -> Any:
        """Call a function of sandbox.lua."""
        try:
            return self._box[name](*args)
        except self._error as error:
            failure, self._failure = self._failure, None
            cause = str(error).partition("\n")[0] or NO_MEMORY  # lupa gives that no text
            raise failure or Interrupted(cause) from None

    # The methods below are called from Lua. They must not raise, because a script could catch the
    # exception. So they store it in `_failure`, and `_enter` raises it once Lua has stopped.
    # `_all_words` and `_make_room` are only their helpers, and do raise.

    def renew(self) -> float:
        """Return the seconds of a long script's next slice, 0 to stop the script."""
        try:
            return self._pace.renew() if self._pace and self._failure is None else 0
        except BaseException as error:
            self._failure = error
            return 0

    def _take_words(self, before: float, *args: Any) -> None:
        """Buffer a part of a command's many words. `before` is the number of words before them."""
        self._words[int(before) :] = args

    def _all_words(self, before: float, args: tuple[Any, ...]) -> list[bytes]:
        if before:
            args = (*self._words, *args)
            self._words = []
        return [arg if type(arg) is bytes else _word(arg) for arg in args]

    def _may_call(self, before: float, *args: Any) -> Any:
        """Return whether the script may call a command, or an error text for an invalid one."""
        try:
            answer = self._authorize(self._all_words(before, args))
        except _NotAWord:
            return _NOT_WORDS
        except BaseException as error:
            self._failure = error
            return _STOP
        return _UNKNOWN if answer is None else answer

    def _command(self, before: float, *args: Any) -> Any:
        """Execute a command, and return its converted reply."""
        try:
            words = self._all_words(before, args)
            reply = self._calls.target(words) if words else _NO_COMMAND
        except _NotAWord:
            reply = resp.ReplyError(b"ERR " + _NOT_WORDS)
        except BaseException as error:
            reply = error
        return self._convert(reply)

    def _convert(self, reply: Any) -> Any:
        """Convert the reply to a command for `as_reply` in sandbox.lua.

        A single value is returned as it is. A status becomes `(None, text)`, and a short list
        `(None, False, *items)`. For any other reply this returns None, and Lua fetches it with
        `_part`. An exception in place of a reply ends the script.
        """
        if type(reply) is int or (type(reply) is bytes and len(reply) < _SMALL_BYTES):
            return reply
        if isinstance(reply, BaseException):
            self._failure = reply
            return None
        if reply is None and self._protocol == 2:
            return False
        if type(reply) is resp.Simple and len(reply) < _SMALL_BYTES:
            return None, bytes(reply)
        items = _short_list(reply) if self._protocol == 2 else None
        if items is not None:
            return None, False, *items
        self._parts = []
        try:
            flatten(reply, self._protocol, self._parts, self._reply_items)
        except Stopped as error:
            self._failure = error
        # `_part` takes the values from the end of the list, which is cheap.
        self._parts.reverse()
        return None

    def _part(self) -> Any:
        """Return the number of parts that follow, and then the values of the next part."""
        if self._failure is not None:
            return _STOP
        part = self._parts[: -_PART - 1 : -1]
        del self._parts[-_PART:]
        try:
            self._make_room(_estimate_bytes(part))
        except Interrupted as error:
            self._failure = error
            return _STOP
        # The two minus signs round the division up.
        return -(-len(self._parts) // _PART), *part

    def _rewrite(self, dump: bytes) -> Any:
        """Rewrite the bytecode of `loadstring` or `load`, as `Bytecode`'s fields; None to stop."""
        if len(dump) > limits.SCRIPT_LOADED_BYTES:
            self._failure = Stopped(f"it loads over {limits.SCRIPT_LOADED_BYTES} bytes of bytecode")
            return None
        try:
            code = rewrite(dump)
            self._make_room(len(code.code))
        except BaseException as error:
            self._failure = error
            return None
        return code.code, code.had_tail_calls

    def _set_protocol(self, protocol: float) -> None:
        self._protocol = int(protocol)

    def _log(self, level: float, text: bytes) -> None:
        self._logged += 1
        if self._logged <= limits.SCRIPT_LOG_LINES:
            line = text[: limits.SCRIPT_LOG_LINE_BYTES].decode(errors="replace")
            _logger.log(_LOG_LEVELS[int(level)], "script: %s", line)

    def _make_room(self, size_bytes: int) -> None:
        """Raise `Interrupted` if Lua has no memory for the values that it is about to get."""
        free = self.memory_bytes - size_bytes  # the values fit if Lua uses no more than this now
        if self._lua.get_memory_used() > free:
            self._enter(b"collect_garbage", ())
            if self._lua.get_memory_used() > free:
                raise Interrupted(NO_MEMORY)


class _NotAWord(Exception):
    """An argument of a command that is neither a string nor a number."""


def _word(arg: Any) -> bytes:
    """Return the text of a number in a command. `arg != arg` is true only for NaN, and -0 is 0."""
    if type(arg) is not int and type(arg) is not float:
        raise _NotAWord
    return b"-nan" if arg != arg and copysign(1, arg) < 0 else resp.double_text(arg or 0.0)


def _short_list(reply: Any) -> list[Any] | None:
    """Return the RESP2 items of a small list or map of strings and nulls; otherwise None."""
    if (type(reply) is not list and type(reply) is not dict) or 2 * len(reply) > _PART:
        return None
    if type(reply) is dict:
        reply = [item for pair in reply.items() for item in pair]
    for item in reply:
        if type(item) is not bytes and item is not None:
            return None
    if _estimate_bytes(reply) > _SMALL_BYTES:
        return None
    return [False if item is None else item for item in reply]


def _estimate_bytes(part: list[Any]) -> int:
    """Return an estimate of the bytes that Lua needs for the values."""
    size_bytes = 64 * len(part)
    for value in part:
        if type(value) is bytes:
            size_bytes += len(value)
    return size_bytes


def _sha1hex(text: Any) -> bytes:
    data = text if isinstance(text, bytes) else b""
    return sha1(data, usedforsecurity=False).hexdigest().encode()


def _no_attribute(*_: Any) -> Any:
    raise AttributeError("scripts see no attributes")


def _no_call(args: list[bytes]) -> Any:
    raise AssertionError("no script runs")
