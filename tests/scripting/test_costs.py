"""Ordinary uses of the libraries take few instructions, and their fast paths are correct."""

import pytest
from lupa.lua51 import LuaRuntime

from eraft import limits
from eraft.scripting import Lua, Script, Stopped

LIST = "local t = {} for n = 1, 1000 do t[n] = n end "
LOOP = "local t, s = {1, 2, 3}, 'user:123:name' for n = 1, 1000 do %s end"

COSTS = {
    "trim": ("('ab c'):rep(25000):match('^%s*(.-)%s*$')", 3400),
    "split": ("for _ in ('item123,'):rep(20000):gmatch('[^,]+') do end", 3200),
    "lines": ("for _ in ('some line of text\\n'):rep(10000):gmatch('(.-)\\n') do end", 1800),
    "gsub": ("('ab  cd '):rep(10000):gsub('%s+', ' ')", 3600),
    "drain": (LIST + "while #t > 0 do table.remove(t, 1) end", 1050),
    "fill": ("local t = {} for n = 1, 1000 do table.insert(t, 1, n) end", 1050),
    "pop": (LIST + "while #t > 0 do table.remove(t) end", 25),
    "find": (LOOP % "s:find('%d+')", 30),
    "match": (LOOP % "s:match('^(%w+):(%d+)')", 25),
    "unpack": (LOOP % "unpack(t)", 13),
    "unpack of a range": (LOOP % "unpack(t, 2, 3)", 25),
    "format": (LOOP % "('%s%s%s%s%s'):format(s, s, s, s, s)", 20),
    "sort": (LIST + "table.sort(t)", 40),
}
"""Scripts, and the thousands of instructions within which they end with either guard."""


@pytest.fixture(autouse=True)
def no_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SCRIPT_TIME_S", 60)


def run(source: str) -> object:
    return Lua().run(Script.of(source.encode()), [], [], lambda words: None)


@pytest.mark.slow
@pytest.mark.parametrize(("source", "thousands"), COSTS.values(), ids=COSTS)
def test_an_ordinary_script_takes_few_instructions(
    monkeypatch: pytest.MonkeyPatch, source: str, thousands: int
) -> None:
    monkeypatch.setattr(limits, "SCRIPT_INSTRUCTIONS", 1000 * thousands)
    assert run(f"{source} return 1") == 1


@pytest.mark.slow
@pytest.mark.parametrize("item", ["n", "n % 40 > 0 and n", "n ~= 7 and n or nil"])
@pytest.mark.parametrize("size", [0, 1, 2, 24, 25, 26, 300])
def test_items_move_as_in_lua(item: str, size: int) -> None:
    source = f"""
        local out = {{}}
        for _, at in ipairs({{-1, 0, 1, 2, {size} - 1, {size}, {size} + 1, {size} + 3}}) do
          for _, move in ipairs({{table.remove, table.insert}}) do
            local t = setmetatable({{{"0, " * size}}}, {{__index = error, __newindex = error}})
            for n = 1, {size} do t[n] = {item} end
            out[#out + 1] = tostring((move(t, at, 'x')))
            for n = -2, {size} + 4 do out[#out + 1] = tostring(rawget(t, n)) end
          end
        end
        return table.concat(out, ' ')
    """
    assert run(source) == LuaRuntime(encoding=None).execute(source.encode())


@pytest.mark.slow
@pytest.mark.parametrize("pattern", ["[^,]+", "(.-),", "(.-)%s*$", "(a+)(,?)", "%s*$", ",,"])
def test_a_long_text_matches_as_in_lua(pattern: str) -> None:
    """The runs have every distance from the ends of the windows."""
    source = f"""
        local t = {{}}
        for n = 1, 200 do t[n] = ('a'):rep(n * 37 % 1100) .. (' '):rep(n % 3) end
        return (table.concat(t, ','):gsub('{pattern}', '<%1>'))
    """
    assert run(source) == LuaRuntime(encoding=None).execute(source.encode())


def test_holes_in_a_full_table_do_not_hide_from_the_guard(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each write into a hole can rehash the table, so it has to count for several instructions."""
    monkeypatch.setattr(limits, "SCRIPT_INSTRUCTIONS", 10_000)
    sparse = ", ".join(f"[{2**n}] = 1" for n in range(13))
    for move in ("remove(t, 1)", "insert(t, 1, 1)"):
        with pytest.raises(Stopped, match="Lua instructions"):
            run(f"local t = {{{sparse}}} table.{move}")
