"""A connection to the Redis that is imported, by TCP, TLS or a Unix socket."""

from __future__ import annotations

import socket
import ssl
from typing import Final, NamedTuple

from eraft import limits
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.credentials import Credentials
from eraft.tools.importer.access import tls
from eraft.tools.settings import address

_HANDSHAKE_S: Final = 10.0
"""A Redis without TLS may never answer a handshake."""


class Dialing(NamedTuple):
    """The options of a URL that hold for all servers of the source."""

    connect_s: float
    answer_s: float
    server_name: str = ""
    """The name that certificates must have, "" for the host that is dialled."""


def is_socket(where: str) -> bool:
    """Return whether an address is the path of a Unix socket."""
    return where.startswith("/")


class Connection(admin.Connection):
    """A connection that cuts off each string in a reply just above eraft's largest value."""

    def __init__(self, where: str, login: Credentials, dialing: Dialing) -> None:
        self._server_name = dialing.server_name
        super().__init__(where, dialing.connect_s, dialing.answer_s, login)
        self.kept_bytes = limits.LARGEST_VALUE_BYTES + 1

    def _dial(self, connect_s: float) -> socket.socket:
        if not is_socket(self.where):
            return super()._dial(connect_s)
        sock = socket.socket(socket.AF_UNIX)
        try:
            sock.settimeout(connect_s)
            sock.connect(self.where)
        except OSError as error:
            sock.close()
            raise admin.Unreachable(f"{self.where}: {error.strerror or error}") from error
        return sock

    def _encrypted(self, sock: socket.socket, context: ssl.SSLContext) -> socket.socket:
        name = self._server_name or address.parse(self.where, "address")[0]
        answer_s = sock.gettimeout()
        sock.settimeout(_HANDSHAKE_S)
        try:
            wrapped = context.wrap_socket(sock, server_hostname=name)
        except OSError as error:
            sock.close()
            raise admin.Unreachable(f"{self.where}: {tls.explain(error)}") from error
        wrapped.settimeout(answer_s)
        return wrapped

    def _log_in(self) -> None:
        try:
            super()._log_in()
        except admin.Refused as error:
            why = str(error).partition(", with args")[0]  # the rest would show the password
            hint = (
                "" if self._login.password else " (a password alone follows a colon: //:PASSWORD@)"
            )
            raise admin.Refused(
                f"{self.where} refuses the URL's credentials: {why}{hint}"
            ) from None

    def call(self, *command: str | bytes | int) -> admin.Reply:
        try:
            return super().call(*command)
        except admin.Unreachable as error:
            if self._answered or isinstance(error.__cause__, TimeoutError):
                raise
            # With TLS 1.3, the handshake ends before the server has judged the client.
            hint = "if it is a Redis with TLS, begin the URL with rediss://"
            raise admin.Unreachable(
                f"{self.where} has ended the connection, or is no Redis;"
                f" {tls.CLIENT_CERTIFICATE if self._login.context else hint}"
            ) from error
