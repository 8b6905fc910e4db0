"""The record layer of a TLS connection: encrypts and decrypts in memory, with Python's `ssl`."""

from __future__ import annotations

import ssl
from contextlib import suppress
from typing import Final

from eraft import limits

__all__ = ["RECORD_BYTES", "RecordLayer"]

RECORD_BYTES: Final = 16384
"""Max plaintext of a record (RFC 8446, 5.1)."""


class RecordLayer:
    """One end of a TLS connection, without its socket.

    All that is encrypted has to reach the other end, and in that order. OpenSSL gets its input in
    pieces, as its buffers never shrink.
    """

    def __init__(self, context: ssl.SSLContext, server_name: str | None = None) -> None:
        """A client gives the name of its server."""
        self.incoming = ssl.MemoryBIO()
        self.outgoing = ssl.MemoryBIO()
        """What TLS itself has to say: its handshake, alerts, and new keys."""
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_name is None, server_name)
        self.ended = False
        """Whether the other end has sent close_notify."""

    def encrypt(self, data: bytes | memoryview) -> bytes:
        """Return what is in `outgoing`, and then the records of this plaintext."""
        records = bytearray(self.outgoing.read())
        rest = memoryview(data)
        while rest:  # a call makes one record, and a client may have asked for small ones
            rest = rest[self.tls.write(rest[: limits.TLS_READ_BYTES]) :]
            records += self.outgoing.read()
        return bytes(records)

    def decrypt(self, data: bytes, buffer: memoryview) -> int:
        """Put the plaintext of all records that are complete now into `buffer`; return its size.

        Only an incomplete record stays buffered, so the caller may wait for the socket to become
        readable again. For that, `buffer` needs RECORD_BYTES more than `data` has. Input behind
        close_notify is dropped.

        Raises:
            ssl.SSLError: the other end has sent an alert, or something that is no valid record.
        """
        plaintext = self.plaintext(data)
        buffer[: len(plaintext)] = plaintext
        return len(plaintext)

    def plaintext(self, data: bytes) -> bytes:
        """Do the work of `decrypt` for a caller without a buffer, and return the plaintext."""
        plaintext = self._read()
        for at in range(0, len(data), limits.TLS_READ_BYTES):
            if not self.ended:
                self.incoming.write(data[at : at + limits.TLS_READ_BYTES])
                plaintext += self._read()
        return plaintext

    def _read(self) -> bytes:
        plaintext = b""
        with suppress(ssl.SSLWantReadError):
            while found := self.tls.read(RECORD_BYTES):
                plaintext += found
            self.ended = True
        return plaintext
