"""Cached replies are the first ones again, in both protocols."""

from contextlib import suppress
from functools import cache

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft._pure.wire import reply_codec as pure
from eraft.errors import ProtocolError

pytestmark = pytest.mark.slow


LINE = st.binary(max_size=20).map(lambda text: text.translate(None, b"\r\n"))


@cache
def replies_of(resp):
    simple = st.one_of(
        st.sampled_from((None, resp.NO_ARRAY, resp.OK)),
        st.booleans(),
        st.integers(-(2**80), 2**80),
        st.floats(),
        st.binary(max_size=20),
        LINE.map(resp.Simple),
        LINE.map(resp.ReplyError),
        st.binary(max_size=20).map(resp.Verbatim),
    )
    pairs = st.lists(st.tuples(simple, simple), max_size=3)
    flat = pairs.map(resp.Pairs) | pairs.map(resp.NamedPairs) | st.lists(LINE).map(resp.Set)
    return st.recursive(
        simple | flat,
        lambda inner: st.lists(inner, max_size=4) | st.dictionaries(LINE, simple, max_size=3),
    )


@given(data=st.data())
def test_a_cached_reply_is_the_same_to_clients_of_both_protocols(twin, data) -> None:
    reply = data.draw(replies_of(twin.resp))
    kept = twin.reply_codec.encode(reply)
    again = twin.reply_codec.decode(kept)
    for protocol in (2, 3):
        assert twin.resp.encode([again], 0, 1, protocol) == twin.resp.encode(
            [reply], 0, 1, protocol
        )
    assert pure.encode(pure.decode(kept)) == kept


@given(parts=st.lists(st.sampled_from([*b"* % & $ = : - _ 0 1 2 99".split(), b"\r\n"])))
def test_other_bytes_are_malformed_or_a_reply(twin, parts: list[bytes]) -> None:
    with suppress(ProtocolError):
        twin.reply_codec.decode(b"".join(parts))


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
        b"%1\r\n*0\r\n:1\r\n",
        pytest.param(b"*1\r\n" * 100_000, id="deep"),
    ],
)
def test_malformed_replies_are_refused(twin, kept: bytes) -> None:
    with pytest.raises(ProtocolError):
        twin.reply_codec.decode(kept)
