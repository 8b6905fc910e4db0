"""Patterns match as in Lua 5.1, also where Lua's own matcher is not used."""

from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from lupa.lua51 import LuaError, LuaRuntime

from eraft import limits
from eraft.scripting import Lua, Script

pytestmark = pytest.mark.ci


ITEMS = ["a", "b", ".", "%a", "%d", "%%", "[ab]", "[^a]", "[%d-]", "[]a]", "%w", "-", "%.", "%s"]
OTHERS = ["(", ")", "()", "%1", "%2", "%bab", "%f[a]", "%f[^b]", "^", "$", "[a", "%", "%f"]
PATTERNS = st.lists(
    st.one_of(
        st.tuples(st.sampled_from(ITEMS), st.sampled_from(["", "", "*", "+", "-", "?"])).map(
            "".join
        ),
        st.sampled_from(OTHERS),
        st.sampled_from(ITEMS).map("({})".format),
        st.sampled_from(ITEMS).map("({}*)".format),
    ),
    max_size=5,
).map("".join)
SUBJECTS = st.text(alphabet="ab1%.- ]", max_size=8)

SHOW = """
local s, p = ...
local function text(...)
  local result = {}
  for n = 1, select('#', ...) do
    result[n] = tostring((select(n, ...)))
  end
  return table.concat(result, '|')
end
local found = {
  text(s:find(p)), text(s:find(p, 3)), text(s:match(p)), text(s:gsub(p, '<%0>')),
  text(s:gsub(p, '<%1>', 2)), text(s:gsub(p, function(...) return text(...) end)),
  text(s:gsub(p, {a = 'x', b = false})),
}
for one, two in s:gmatch(p) do
  found[#found + 1] = text(one, two)
end
return table.concat(found, '\\n')
"""


@pytest.fixture(scope="module")
def own() -> Iterator[Lua]:
    """Return a runtime that never uses Lua's own matcher for a whole pattern."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "SCRIPT_PATTERN_STEPS", 0)
        lua = Lua()
        lua.check(Script.of(b"return 1"))
    yield lua


REAL: Any = LuaRuntime(encoding=None).eval("function(...) return loadstring(...) end")(
    SHOW.encode()
)


@settings(max_examples=500)
@given(subject=SUBJECTS, pattern=PATTERNS)
def test_a_pattern_finds_the_same_as_in_lua(own: Lua, subject: str, pattern: str) -> None:
    script = Script.of(
        b"local s, p = ARGV[1], ARGV[2]" + SHOW.replace("local s, p = ...", "").encode()
    )
    args = [subject.encode(), pattern.encode()]
    found = own.run(script, [], args, lambda words: None)
    try:
        expected = REAL(*args)
    except LuaError:
        assert b"script: " in found  # an error
        return
    assert found == expected
