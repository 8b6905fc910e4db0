"""Scripts are stopped by both implementations."""

from threading import Thread
from time import sleep, thread_time
from typing import Any

import pytest
from lupa.lua51 import LuaError, LuaRuntime

from eraft._pure.lua import lua_guard as pure
from tests.hot.twin import Twin

LOOP = b"for n = 1, ... do end return 1"
CATCH = b"while true do pcall(...) end"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "argument", "seconds", "reason"),
    [
        (LOOP, 11_000, 1, "too many instructions"),
        (CATCH, 1, 1, "too many instructions"),
        (LOOP, 1e15, 0.01, "it takes too long"),
        (CATCH, None, 1, "enough"),
    ],
)
def test_a_script_is_stopped_for_good(
    twin: Twin, source: bytes, argument: Any, seconds: float, reason: str
) -> None:
    lua = LuaRuntime(encoding=None)
    guard = twin.lua_guard.Guard(lua)
    for _ in range(3):
        guard.begin(10_000, 1)
        assert lua.execute(LOOP, 8_000) == 1
    guard.begin(1e15 if seconds < 1 else 10_000, seconds)
    with pytest.raises(LuaError, match=reason):
        lua.execute(source, *((argument,) if argument else (guard.stop, b"enough")))


@pytest.mark.parametrize("size_bytes", [40 * 8192 - 25, 40 * 8192])
def test_a_string_is_not_taken_for_a_table(twin: Twin, size_bytes: int) -> None:
    """With its header, or in the buffer of `..`, it has the size and the tags of 8192 numbers."""
    lua = LuaRuntime(encoding=None)
    twin.lua_guard.Guard(lua).begin(10_000, 10)
    source = b"local s = ... local a, b, t = s .. 1, s .. 2, {%b} return #a" % (b"x = 1, " * 8192)
    assert lua.execute(source, (b"\3\0\0\0" * 90_000)[: size_bytes - 1]) == size_bytes


def test_a_run_has_only_the_time_of_its_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    """The clocks of the compiled guard cannot be replaced: the timed tests cover it."""
    lua, thread_s = LuaRuntime(encoding=None), 5.0
    lua.execute(b"local now = 0 function os.clock() now = now + 1 return now end")  # of the process
    monkeypatch.setattr(pure, "thread_time", lambda: thread_s)
    guard = pure.Guard(lua)
    for work_s in (0.0, 0.003, 0.0, 0.005):
        guard.begin(10_000, 0.01)
        thread_s += work_s
        assert lua.execute(LOOP, 1000) == 1
        assert guard.used_s() == pytest.approx(work_s)
    thread_s += 0.006
    with pytest.raises(LuaError, match="it takes too long"):
        lua.execute(LOOP, 1000)


@pytest.mark.timed
def test_the_cpu_time_of_each_run_is_known(twin: Twin) -> None:
    guard = twin.lua_guard.Guard(LuaRuntime(encoding=None))
    for work_s in (0.0, 0.003, 0.0, 0.005):
        guard.begin(10_000, 1)
        end_s = thread_time() + work_s
        while thread_time() < end_s:
            pass
        sleep(0.01)
        assert 0 < guard.used_s() == pytest.approx(work_s, abs=0.0015)


@pytest.mark.timed
def test_the_time_of_other_threads_does_not_count(twin: Twin) -> None:
    def work() -> None:
        while thread_time() < 0.02:
            pass

    lua, other = LuaRuntime(encoding=None), Thread(target=work)
    guard = twin.lua_guard.Guard(lua)
    guard.begin(10_000, 0.01)
    other.start()
    other.join()
    assert lua.execute(LOOP, 1000) == 1
    assert guard.used_s() < 0.01


def test_a_script_goes_on_as_long_as_its_time_is_renewed(twin: Twin) -> None:
    lua = LuaRuntime(encoding=None)
    times_s = [0, 0.001, 0.001]
    guard = twin.lua_guard.Guard(lua)
    guard.begin(1e15, 0.001, times_s.pop)
    with pytest.raises(LuaError, match="it takes too long"):
        lua.execute(LOOP, 1e15)
    assert not times_s
