"""TLS records, however they are cut on their way."""

from __future__ import annotations

import random
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.hot.tls_pair import close_notify, decrypted, tls_pair

Read = Callable[[Any, bytes], bytes]


@pytest.fixture(params=["into a buffer", "as bytes"])
def read(request: pytest.FixtureRequest) -> Read:
    if request.param == "as bytes":
        return lambda records, data: records.plaintext(data)
    return decrypted


@pytest.fixture(params=[ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def pair(twin: Any, tmp_path: Path, request: pytest.FixtureRequest) -> tuple[Any, Any]:
    return tls_pair(twin.tls_records, tmp_path, request.param)


@pytest.mark.slow
def test_a_complete_record_never_stays_behind(pair: tuple[Any, Any], read: Read) -> None:
    chance = random.Random(1)
    for sender, receiver in (pair, pair[::-1]) * 20:
        sizes = chance.choices((0, 1, 100, 16_383, 16_384, 16_385, 70_000), k=chance.randint(1, 5))
        sent = [chance.randbytes(size) for size in sizes]
        rest, received = b"".join(map(sender.encrypt, sent)), b""
        while rest:
            size_bytes = chance.choice((1, 5, 122, 16_384, 16_405, 65_536))
            received += read(receiver, rest[:size_bytes])
            rest = rest[size_bytes:]
        assert received == b"".join(sent)
        assert not receiver.ended


def test_what_follows_close_notify_is_dropped_and_replies_still_leave(
    pair: tuple[Any, Any], read: Read
) -> None:
    client, server = pair
    data = client.encrypt(b"one") + client.encrypt(b"two") + close_notify(client)
    assert read(server, data + bytes(100_000)) == b"onetwo"
    assert server.ended
    assert read(server, bytes(100_000)) == b""
    assert server.incoming.pending < 16_384
    assert read(client, server.encrypt(b"reply")) == b"reply"


@pytest.mark.slow
@pytest.mark.parametrize("offset", [0, 3, 6, -1])
def test_a_changed_record_is_refused(pair: tuple[Any, Any], read: Read, offset: int) -> None:
    client, server = pair
    record = bytearray(client.encrypt(b"PING"))
    record[offset] ^= 0x80
    with pytest.raises(ssl.SSLError):
        read(server, bytes(record))
