"""Compiled and pure code read the same commands from an entry, also from a damaged one."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft._core.kv import apply as compiled
from eraft._pure.kv import apply as pure
from tests.hot.differential import agree, thorough
from tests.hot.parsing import command

pytestmark = pytest.mark.ci


commands = st.lists(st.binary(max_size=40), min_size=1, max_size=5).map(lambda args: command(*args))


@st.composite
def payloads(draw: st.DrawFn) -> bytes:
    """Commands, and sometimes damage."""
    data = bytearray(8) + b"".join(draw(st.lists(commands, max_size=10)))
    if len(data) > 8 and draw(st.integers(0, 2)) == 0:
        offset = draw(st.integers(8, len(data) - 1))
        data[offset : offset + draw(st.integers(0, 3))] = draw(
            st.one_of(st.binary(max_size=3), st.sampled_from([b"0", b"9" * 18, b"9" * 19, b"-1"]))
        )
    return bytes(data)


@thorough
@given(st.one_of(payloads(), st.binary(max_size=40)), st.integers(-3, 60))
def test_read_command(payload: bytes, offset: int) -> None:
    for start in (offset, 8):
        pos = start
        while True:
            found = agree(compiled.read_command, pure.read_command, payload, pos)
            if found[0] != "returned":
                break
            pos = found[1][1]
    agree(compiled.timestamp, pure.timestamp, payload)
