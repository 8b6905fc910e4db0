"""The frames of moves: what is sent arrives, and malformed ones are refused with a reason."""

import orjson
import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft._impl import frames
from eraft.errors import ProtocolError
from eraft.node.moves.move_frames import Chunk, MoveOutcome, Page, PageHead, Pull

pytestmark = pytest.mark.slow


NUMBERS = st.integers(0, 2**62 - 1)
CURSORS = st.binary(max_size=80)
PULLS = st.builds(
    Pull,
    epoch=NUMBERS,
    source=NUMBERS,
    target=NUMBERS,
    term=NUMBERS,
    number=NUMBERS,
    copied=st.booleans(),
    upto=NUMBERS,
    pass_start=NUMBERS,
    cursor=CURSORS,
    index=NUMBERS,
    freeze=st.booleans(),
    served=NUMBERS,
)
HEADS = st.builds(
    PageHead,
    epoch=NUMBERS,
    target=NUMBERS,
    term=NUMBERS,
    number=NUMBERS,
    pass_start=NUMBERS,
    index=NUMBERS,
    flushed=NUMBERS,
    frozen=st.booleans(),
    last=st.booleans(),
    clock_ms=NUMBERS,
)
CHUNKS = st.lists(
    st.builds(Chunk, until=CURSORS, commands=st.binary(max_size=80), rows=st.integers(0, 512)),
    min_size=1,
    max_size=5,
)


def body(frame: bytes) -> bytes:
    return frame[frames.FRAME_HEADER_BYTES + 1 :]


@given(PULLS)
def test_pulls_arrive_as_they_were(pull: Pull) -> None:
    assert Pull.decode(body(pull.encode())) == pull


@given(st.builds(Page, head=HEADS, chunks=CHUNKS.map(tuple)))
def test_pages_arrive_as_they_were(page: Page) -> None:
    assert Page.decode(body(page.encode())) == page


def test_outcomes_arrive_as_they_were() -> None:
    outcome = MoveOutcome(7, 1, 2, True)
    assert MoveOutcome.decode(body(outcome.encode())) == outcome


@given(st.binary(max_size=60), st.binary(min_size=1, max_size=3), st.integers(0, 400))
def test_damaged_frames_are_refused(junk: bytes, patch: bytes, offset: int) -> None:
    page = Page(PageHead(1, 2, 3, 4, 5, 6, 7, False, True, 8), (Chunk(b"\0\1", b"rows", 1),))
    whole = body(page.encode())
    patched = whole[:offset] + patch + whole[offset + len(patch) :]
    for damaged in (junk, patched, whole[:offset]):
        for kind in (Pull, Page, MoveOutcome):
            try:
                kind.decode(damaged)
            except ProtocolError as error:
                assert str(error)


@pytest.mark.parametrize(
    ("values", "complaint"),
    [
        ([1, 2, 3], "word: 3 fields, not 4"),
        ([1, 2, 3, 4], "word: activated: must be true or false, not 4"),
        ([-1, 2, 3, True], "word: epoch: must be from 0"),
        ({}, "word: must be an array, not an object"),
    ],
)
def test_a_refusal_says_what_is_wrong(values: object, complaint: str) -> None:
    with pytest.raises(ProtocolError, match=complaint):
        MoveOutcome.decode(orjson.dumps(values))


def test_a_page_says_where_its_chunks_end() -> None:
    page = Page(PageHead(1, 2, 3, 4, 5, 6, 7, False, True, 8), (Chunk(b"\0\1", b"rows", 1),))
    with pytest.raises(ProtocolError, match="3 bytes behind 1 chunks"):
        Page.decode(body(page.encode()) + b"abc")
