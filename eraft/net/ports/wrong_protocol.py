"""Answers to connections that speak another protocol than the port.

Such a connection may be a browser at the peer port, or a client without TLS at a port that needs
it. Its first bytes show which format of error it can display. The acceptors and `PeerReceiver` send
that error before they close the connection.
"""

from __future__ import annotations

import re
from typing import Final

TLS: Final = b"\x16"
"""The first byte of every TLS connection, and of no other protocol that a port speaks."""
SHOWN_BYTES: Final = 8
"""How many bytes `answer` needs from the beginning of a connection."""

_HTTP: Final = re.compile(rb"(GET|HEAD|POST|PUT|DELETE|PATCH|OPTIONS|CONNECT) ")


def needs_tls(first: bytes) -> bytes:
    """Return the answer to a connection without TLS at a port that takes only TLS."""
    return answer(first, "this port takes only TLS")


def answer(first: bytes, why: str) -> bytes:
    """Return why a connection is refused: in HTTP if it begins like HTTP, otherwise as in Redis.

    A TLS client cannot read either answer, and reports that the server does not speak TLS.
    """
    return in_http(first, why) or f"-ERR {why}\r\n".encode()


def in_http(first: bytes, why: str) -> bytes:
    """Return why a connection is refused, in HTTP; b"" if it does not begin like HTTP."""
    if not _HTTP.match(first):
        return b""
    return (
        "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n"
        f"Content-Length: {len(why) + 1}\r\nConnection: close\r\n\r\n{why}\n"
    ).encode()
