"""The calls between Python and the functions of a runtime of lupa.

Only None, booleans, numbers and byte strings can pass. Any other value of Lua arrives as None.
Several results arrive as a tuple.
"""

from collections.abc import Callable
from typing import Any

__all__ = ["Calls"]


class Calls:
    """The wrappers for calls into one runtime (`enter`) and out of it (`leave`)."""

    def __init__(self, lua: Any) -> None:
        """Begin with a new runtime, which has all functions of Lua."""
        self.flatten_short = self.unpack_short = lua.eval(b"function() end")
        """Lua functions that speed up values.lua and cmsgpack.lua for short values. If they return
        nothing, those files do the conversion. In this twin they always return nothing."""
        self.target: Callable[[list[bytes]], Any] | None = None
        """Executes the commands of the present script."""
        self._new_command = lua.eval(
            b"function(_, slow, finish) return function(...) return (finish(slow(...))) end end"
        )

    def enter(self, function: Any) -> Callable[..., Any]:
        """Return a Python callable for a function of Lua. It raises LuaError if that fails."""
        entry: Callable[..., Any] = function
        return entry

    def leave(self, function: Callable[..., Any]) -> Any:
        """Return a Lua function that calls a Python function. The latter must not raise."""
        return function

    def leave_for_commands(self, convert: Callable[[Any], Any]) -> Any:
        """Return a function of Lua, `new_command(memory_kib, slow, finish)`, to make `redis.call`.

        The `redis.call` that it makes returns `finish(slow(...))`. The compiled twin has two
        shortcuts. It skips `finish` for a single result other than nil. And it skips `slow` for a
        short command, while Lua uses less than `memory_kib`: it calls `target` itself, and passes
        the reply or the exception through `convert`.
        """
        return self._new_command
