"""The calls between Python and the functions of a runtime of lupa.

What passes is None, a truth value, a number or a string of bytes, and any other value of Lua comes
as None. Several results are a tuple.
"""

from collections.abc import Callable
from typing import Any

__all__ = ["Calls"]


class Calls:
    """The ways into one runtime and out of it."""

    def __init__(self, lua: Any) -> None:
        """Begin with a new runtime, which has all functions of Lua."""
        self.flatten_short = self.unpack_short = lua.eval(b"function() end")
        """Functions of Lua that may return the flat list of a reply (values.lua), and the value of
        a message (cmsgpack.lua). If they return nothing, those files do it; here they always do."""
        self.target: Callable[[list[bytes]], Any] | None = None
        """Executes the commands of the present script."""
        self._new_command = lua.eval(
            b"function(_, slow, finish) return function(...) return (finish(slow(...))) end end"
        )

    def enter(self, function: Any) -> Callable[..., Any]:
        """Return what calls a function of Lua. It raises LuaError if that fails."""
        entry: Callable[..., Any] = function
        return entry

    def leave(self, function: Callable[..., Any]) -> Any:
        """Return a function of Lua that calls one of Python, which never raises."""
        return function

    def leave_for_commands(self, convert: Callable[[Any], Any]) -> Any:
        """Return a function of Lua, `new_command(memory_kib, slow, finish)`, to make `redis.call`.

        That returns `finish(slow(...))`, and may skip `finish` unless the first value is nil. While
        Lua uses less memory, it may also pass a few short strings and integers to the `target`, and
        take what `convert` makes of the reply or of the exception, in place of `slow`.
        """
        return self._new_command
