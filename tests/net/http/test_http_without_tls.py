"""Requests without TLS to a node that takes only TLS."""

from pathlib import Path

import pytest

from eraft.tools.certificates import ca
from tests.cluster.nodes import Node
from tests.net.serving import Stream, certificate_of, serving

pytestmark = pytest.mark.slow


async def test_a_browser_gets_the_right_scheme(node: Node, tmp_path: Path) -> None:
    ca.make(tmp_path, "test").issue("m1", ["127.0.0.1"], 30)
    options = node.options(http="127.0.0.1:0", tls_only=True, **certificate_of(tmp_path))
    async with serving(options) as server:
        stream = await Stream.to(server.listeners.advertised["http"])
        stream.writer.write(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        assert (await stream.rest()).endswith(b"this port takes only TLS: https://\n")
        stream.writer.close()
