"""Cached replies are the first ones again, in both protocols."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft._impl import reply_codec, resp
from eraft.errors import ProtocolError

LINE = st.binary(max_size=20).map(lambda text: text.translate(None, b"\r\n"))
SIMPLE = st.one_of(
    st.none(),
    st.just(resp.NO_ARRAY),
    st.booleans(),
    st.integers(-(2**80), 2**80),
    st.floats(),
    st.binary(max_size=20),
    LINE.map(resp.Simple),
    LINE.map(resp.ReplyError),
    st.binary(max_size=20).map(resp.Verbatim),
)
REPLIES = st.recursive(
    SIMPLE, lambda inner: st.lists(inner, max_size=4) | st.dictionaries(LINE, SIMPLE, max_size=3)
)


@given(REPLIES)
def test_a_cached_reply_is_the_same_to_clients_of_both_protocols(reply: resp.Reply) -> None:
    again = reply_codec.decode(reply_codec.encode(reply))
    for protocol in (2, 3):
        assert resp.encode([again], 0, 1, protocol) == resp.encode([reply], 0, 1, protocol)


@given(st.binary(max_size=20))
def test_other_bytes_are_malformed_or_a_reply(kept: bytes) -> None:
    with suppress(ProtocolError):
        reply_codec.decode(kept)


@pytest.mark.parametrize(
    "kept",
    [
        b"",
        b"+OK",
        b":1\r\n:2\r\n",
        b"*2\r\n:1\r\n",
        b"$3\r\nab\r\n",
        b"$-1\r\n",
        b"!1\r\n",
        b"#x\r\n",
    ],
)
def test_malformed_replies_are_refused(kept: bytes) -> None:
    with pytest.raises(ProtocolError):
        reply_codec.decode(kept)
