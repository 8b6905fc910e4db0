"""Connections that speak another protocol than the port: an answer that they show, or the end."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from eraft import limits
from eraft.tools.certificates import ca
from tests.cluster.nodes import Node, command
from tests.net.serving import Stream, certificate_of, serving

pytestmark = pytest.mark.slow


HTTP = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"
TLS = bytes.fromhex("16030100c8010000c40303") + bytes(200)
REDIS = command("PING")
RUBBISH = bytes(range(128, 256))

PLAIN = {
    "client": {
        HTTP: b"protocol of Redis, not HTTP",
        TLS: b"-ERR Protocol error: this port speaks no TLS",
    },
    "admin": {
        HTTP: b"protocol of Redis, not HTTP",
        TLS: b"-ERR Protocol error: this port speaks no TLS",
    },
    "http": {
        REDIS: b"-ERR this port speaks HTTP",
        b"PING\r\n": b"-ERR this",
        TLS: b"",
        RUBBISH: b"",
    },
    "peer": {HTTP: b"for the other nodes", TLS: b"", REDIS: b"", RUBBISH: b""},
}
ENCRYPTED = {
    port: {HTTP: b"only TLS", REDIS: b"only TLS", RUBBISH: b"only TLS"}
    for port in ("client_tls", "admin", "http", "peer")
}


async def ask(node: Node, answers: dict[str, dict[bytes, bytes]], **settings: Any) -> None:
    """Check what a node answers at each port to each beginning, and that it ends the connection."""
    async with serving(node.options(http="127.0.0.1:0", **settings)) as server:
        for port, of_port in answers.items():
            for begins, part in of_port.items():
                stream = await Stream.to(server.listeners.advertised[port])
                stream.writer.write(begins)
                answer = await stream.rest()
                stream.writer.close()
                assert part in answer, (port, begins)
                assert answer.startswith(b"HTTP/1.1 400 ") or begins != HTTP


async def test_ports_without_tls(node: Node) -> None:
    await ask(node, PLAIN)


async def test_ports_with_tls(node: Node, tmp_path: Path) -> None:
    ca.make(tmp_path, "test").issue("m1", ["127.0.0.1"], 30)
    settings = {"client_tls": node.client_tls, "tls_only": True, **certificate_of(tmp_path)}
    await ask(node, ENCRYPTED, **settings)


@pytest.mark.parametrize("begun", [b"", b"GET / HTTP/1.1\r\nHost:"])
async def test_the_http_port_does_not_wait_for_ever(
    node: Node, monkeypatch: pytest.MonkeyPatch, begun: bytes
) -> None:
    monkeypatch.setattr(limits, "WEB_REQUEST_S", 0.05)
    await ask(node, {"http": {begun: b" 408 " if begun else b""}})
