"""A clock for scripts that counts their Lua instructions, so that no test depends on a machine."""

from typing import Any

import pytest

from eraft._pure.lua import lua_guard
from eraft.scripting import pace, runtime

LOOK_S = 1e-4
"""The time between two looks of the guard, which are 100 instructions apart."""
RUNTIME_S = 0.005
"""The time that it takes to make a runtime."""


class InstructionClock:
    """The CPU time of all scripts from now on. Python's guard reads it; the compiled one cannot."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now_s = 0.0
        self._bind_lua = runtime.bind_lua
        monkeypatch.setattr(runtime, "bind_lua", self._bind)
        for module in (lua_guard, pace):
            monkeypatch.setattr(module, "thread_time", lambda: self.now_s)

    def _bind(self, lua: Any) -> tuple[Any, Any]:
        self.now_s += RUNTIME_S
        _, calls = self._bind_lua(lua)
        lua.execute(b"os.clock = ...", self._look)
        return lua_guard.Guard(lua), calls

    def _look(self) -> float:
        self.now_s += LOOK_S
        return self.now_s
