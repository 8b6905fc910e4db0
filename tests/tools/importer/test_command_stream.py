"""Streams of commands that end anywhere, or are damaged."""

import tracemalloc

import pytest

from eraft.errors import ProtocolError
from eraft.tools.cluster_client.admin import encode
from eraft.tools.importer.replay import command_stream
from eraft.tools.importer.replay.command_stream import CommandStream

UNITS = [
    encode("SET", "a", ""),
    b"#TS:1700000000\r\n",
    encode("multi") + encode("INCR", "a") + encode("RPUSH", "l", "*1\r\n" * 30) + encode("exec"),
    encode("PING"),
]
DATA = b"".join(UNITS)
NAMES = [b"SET", b"multi", b"INCR", b"RPUSH", b"PING"]


def stream_of(data: bytes) -> CommandStream:
    return CommandStream(lambda offset, size: data[offset : offset + size], 0)


@pytest.mark.parametrize("window_bytes", [20, 1000])
def test_a_stream_is_read_up_to_its_last_whole_unit_and_then_on(monkeypatch, window_bytes) -> None:
    monkeypatch.setattr(command_stream, "_WINDOW_BYTES", window_bytes)
    ends = [len(b"".join(UNITS[:count])) for count in range(len(UNITS) + 1)]
    for cut in range(len(DATA) + 1):
        stream = stream_of(DATA)
        first = list(stream.read(cut))
        assert stream.offset == max(it for it in ends if it <= cut)
        assert all(it.end <= stream.offset for it in first)
        assert [it.args[0] for it in (*first, *stream.read(len(DATA)))] == NAMES


@pytest.mark.parametrize(
    "wrong", [b"\0\0", b"*0\r\n", b"*1\n", b"*1\r\n$1\r\nab\r\n", b"*1\r\n:1\r\n", b"SET a b\r\n"]
)
def test_damage_is_no_mere_end(wrong: bytes) -> None:
    with pytest.raises(ProtocolError, match="byte "):
        list(stream_of(DATA + wrong).read(len(DATA + wrong)))


@pytest.mark.slow
def test_a_large_transaction_is_not_kept_in_memory(monkeypatch) -> None:
    monkeypatch.setattr(command_stream, "_WINDOW_BYTES", 1000)
    data = encode("MULTI") + encode("SET", "a", "v" * 500) * 2000 + encode("EXEC")
    tracemalloc.start()
    try:
        assert sum(1 for _ in stream_of(data).read(len(data))) == 2001
        assert tracemalloc.get_traced_memory()[1] < len(data) / 4
    finally:
        tracemalloc.stop()


def test_an_argument_beyond_all_limits_is_not_read_whole(monkeypatch) -> None:
    monkeypatch.setattr(command_stream, "_WINDOW_BYTES", 20)
    monkeypatch.setattr(command_stream, "_KEPT_BYTES", 5)
    data = encode("SET", "k", "v" * 100) + encode("PING")
    assert [it.args for it in stream_of(data).read(len(data))] == [
        [b"SET", b"k", b"vvvvv"],
        [b"PING"],
    ]
