"""The HTTP port of a machine that has no nodes yet: its pages say what the machine waits for."""

from __future__ import annotations

import asyncio
import logging
import socket
from contextlib import suppress
from http import HTTPStatus

import h11

from eraft import limits
from eraft.net.ports import binding
from eraft.net.ports.acceptor import Context
from eraft.tools.supervisor.machines.agreement import Wait
from eraft.tools.supervisor.machines.stream_server import StreamServer
from eraft.tools.supervisor.machines.up_settings import Settings
from eraft.types import split_address

logger = logging.getLogger("eraft.machine")


class WaitingPort:
    """Stands in for the HTTP port of the first node, so that probes and people get an answer."""

    def __init__(self, settings: Settings, context: Context | None) -> None:
        self._settings = settings
        self._context = context
        self._server: StreamServer | None = None
        self.wait = Wait("the machine is starting")

    def open(self) -> None:
        """Listen where the node will, as far as that is possible yet."""
        self.close()
        host, port = split_address(self._settings.listening("http"))
        listeners = self._bind(host, port)
        if self._settings.loopback:
            with suppress(OSError):  # the node will report that
                listeners += binding.bind_loopback(host, port, listeners)
        try:
            self._server = StreamServer("http", listeners, self._respond, self._context)
        except OSError as error:
            logger.warning("HTTP port %d: %s", port, error.strerror)

    def _bind(self, host: str, port: int) -> list[socket.socket]:
        settings = self._settings
        with suppress(OSError, UnicodeError):  # the log names an address that is not there
            try:
                others = settings.machines.values()
                return binding.bind(host, port, others, encrypted=self._context is not None)
            except socket.gaierror:
                # A probe comes to the address that this name is going to have.
                return [] if settings.listen else binding.bind_everywhere(port)
        return []

    def close(self) -> None:
        """Leave the port to the node."""
        if self._server is not None:
            self._server.close()
            self._server = None

    async def _respond(self, reader: asyncio.StreamReader, _: asyncio.BaseTransport) -> bytes:
        http = h11.Connection(h11.SERVER, max_incomplete_event_size=limits.WEB_HEAD_BYTES)
        try:
            while (request := http.next_event()) is h11.NEED_DATA:
                http.receive_data(await reader.read(limits.WEB_HEAD_BYTES))
        except h11.RemoteProtocolError as error:
            return _answer(http, error.error_status_hint, "this port speaks HTTP\n")
        if not isinstance(request, h11.Request):
            return b""
        # Only /health succeeds while the machine waits, and not if it has lost its data.
        is_ok = request.target.partition(b"?")[0] == b"/health" and not self.wait.is_fault
        text = f"waiting: {self.wait.why}\n"
        if is_ok:
            text = "ok\n" + text
        return _answer(http, 200 if is_ok else 503, text, with_body=request.method != b"HEAD")


def _answer(http: h11.Connection, status: int, text: str, *, with_body: bool = True) -> bytes:
    body = text.encode(errors="backslashreplace")
    headers = [
        ("Content-Type", "text/plain; charset=utf-8"),
        ("Content-Length", str(len(body))),
        ("X-Content-Type-Options", "nosniff"),
        ("Connection", "close"),
    ]
    head = h11.Response(status_code=status, reason=HTTPStatus(status).phrase, headers=headers)
    return (http.send(head) or b"") + (body if with_body else b"")
