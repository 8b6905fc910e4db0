"""Values pass between Python and Lua in both implementations."""

from typing import Any

import pytest
from lupa.lua51 import LuaError, LuaRuntime

from tests.hot.twin import Twin

VALUES = [b"", b"a\0b", True, False, 0, -7, 2.5, 1e300, 2**40]


@pytest.fixture
def lua() -> LuaRuntime:
    return LuaRuntime(encoding=None, unpack_returned_tuples=True)


@pytest.mark.slow
@pytest.mark.parametrize("values", [[], [None], *([it] for it in VALUES), VALUES, VALUES * 40])
def test_values_stay_the_same(twin: Twin, lua: LuaRuntime, values: list[Any]) -> None:
    calls, taken = twin.lua_calls.Calls(lua), []

    def take(*args: Any) -> Any:
        taken.append(list(args))
        return args if len(args) > 1 else (args or (None,))[0]

    entry = calls.enter(
        lua.execute(b"local f = ... return function(...) return f(...) end", calls.leave(take))
    )
    returned = entry(*values)
    assert taken == [values]
    assert returned == (tuple(values) if len(values) > 1 else (values or [None])[0])


@pytest.mark.slow
def test_an_error_of_lua_is_raised_and_leaves_nothing(twin: Twin, lua: LuaRuntime) -> None:
    calls = twin.lua_calls.Calls(lua)
    fail = calls.enter(lua.execute(b"return function(text) error(text, 0) end"))
    for _ in range(10_000):  # Lua's stack has 8000 places
        with pytest.raises(LuaError, match="it fails"):
            fail(b"it fails")


def test_an_argument_that_does_not_fit_into_memory_is_an_error() -> None:
    """Only compiled code can protect the copying: lupa's own calls need room beforehand."""
    lua = LuaRuntime(encoding=None, max_memory=100_000)
    length = Twin("cython").lua_calls.Calls(lua).enter(lua.execute(b"return string.len"))
    with pytest.raises(LuaError, match="not enough memory"):
        length(b"x" * 200_000)
    assert length(b"abc") == 3


def test_a_function_of_lua_that_is_called_may_call_another(twin: Twin, lua: LuaRuntime) -> None:
    calls = twin.lua_calls.Calls(lua)
    add = calls.enter(lua.execute(b"return function(a, b) return a + b end"))
    twice = lua.execute(
        b"local f = ... return function(n) return f(n) * 2 end", calls.leave(lambda n: add(n, 1))
    )
    assert calls.enter(twice)(4) == 10


def test_other_values_of_lua_come_as_none_or_as_objects_of_lupa(
    twin: Twin, lua: LuaRuntime
) -> None:
    calls, taken = twin.lua_calls.Calls(lua), []
    give = calls.enter(
        lua.execute(b"local f = ... return function() f({}) end", calls.leave(taken.append))
    )
    give()
    assert not isinstance(taken[0], (bytes, bool, int, float))
