"""Both ends of a TLS connection in memory, after their handshake."""

from __future__ import annotations

import ssl
from contextlib import suppress
from pathlib import Path
from typing import Any

from eraft.tools.certificates import ca


def tls_pair(
    tls_records: Any, directory: Path, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3
) -> tuple[Any, Any]:
    """Return the record layers of a client and of its server."""
    if not (directory / "m1.crt").exists():
        ca.make(directory, "test").issue("m1", ["127.0.0.1"], 30)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.maximum_version = version
    context.load_cert_chain(directory / "m1.crt", directory / "m1.key")
    trusting = ssl.create_default_context(cafile=directory / "ca.crt")
    client = tls_records.RecordLayer(trusting, "127.0.0.1")
    server = tls_records.RecordLayer(context)
    for one, other in ((client, server), (server, client)) * 3:
        with suppress(ssl.SSLWantReadError):
            one.tls.do_handshake()
        other.incoming.write(one.outgoing.read())
    return client, server


def decrypted(records: Any, data: bytes) -> bytes:
    """Return the plaintext, by way of a buffer with the least room that is allowed."""
    buffer = memoryview(bytearray(len(data) + 16384))
    return bytes(buffer[: records.decrypt(data, buffer)])


def close_notify(records: Any) -> bytes:
    """Return the record with which this end says that it sends no more."""
    with suppress(ssl.SSLWantReadError):
        records.tls.unwrap()
    return bytes(records.encrypt(b""))
