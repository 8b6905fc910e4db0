"""The stateless HTTP server of `eraft learn`: the page, and traces of lessons.

A link has the lesson, the seed and all clicks of the user. Each request plays the lesson anew
from these, so the server keeps nothing.

A *scene* is the function that scripts a lesson, and a *trace* is the record of one play of it.
`mistakes_in` ends a scene that loops for ever, by a timer signal.
"""

from __future__ import annotations

import json
import signal
import sys
from http.server import BaseHTTPRequestHandler
from socketserver import ForkingTCPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import eraft
from eraft import limits
from eraft.errors import ConfigError
from eraft.learn import LESSONS, clicks_of, find
from eraft.net.http import document
from eraft.tools.failures import CommandFailed
from eraft.tools.learn.page_content import page_of, run_of

OWN_HOSTS = ("127.0.0.1", "localhost")
"""The accepted Host headers. Others are refused, against DNS rebinding."""

ERRORS = {
    **BaseHTTPRequestHandler.responses,
    414: ("", f"This link is too long to work. A link can have {limits.LEARN_CLICKS} clicks."),
}
"""The error texts for unreadable requests, by HTTP status."""


def _number(query: dict[str, str], name: str, default: int, maximum: int) -> int:
    text = query.get(name) or str(default)
    if not (text.isascii() and text.isdigit() and len(text) < 10 and int(text) <= maximum):
        raise ConfigError(f"{name}={text} is not a whole number up to {maximum}")
    return int(text)


def answer(query: dict[str, str]) -> dict[str, Any]:
    """Return the trace and the texts for a link.

    Raises:
        ConfigError: the link is invalid.
        CommandFailed: the scene does not work, perhaps only with these random times.
    """
    lesson = find(query.get("lesson") or next(iter(LESSONS)))
    clicks = clicks_of(query.get("do", ""), lesson.size, lesson.groups)
    seed = _number(query, "seed", 1, 999_999)
    until_ms = _number(query, "until", 0, 999_999)
    version = query.get("version") or eraft.__version__
    note = ""
    if version != eraft.__version__:
        note = (
            f"This link was made by eraft {version}. This is eraft {eraft.__version__}, so the"
            " lesson may play differently."
        )
    return {**run_of(lesson, seed, clicks, until_ms), "note": note}


class _Request(BaseHTTPRequestHandler):
    timeout = limits.WEB_REQUEST_S
    server: PageServer
    responses = ERRORS
    error_message_format = "%(explain)s\n"
    error_content_type = "text/plain; charset=utf-8"

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        host = self.headers.get("Host", "").partition(":")[0]
        if host not in OWN_HOSTS:
            self._reply(403, f"wrong host name {host!r}: open {self.server.address}\n")
        elif url.path == "/":
            self._reply(200, self.server.page, "text/html; charset=utf-8")
        elif url.path == "/run":
            try:
                found = answer(dict(parse_qsl(url.query)))
            except ConfigError as error:
                self._reply(400, f"This link does not work: {error}\n")
            except CommandFailed as error:
                print(f"eraft: {error}", file=sys.stderr)
                self._reply(500, f"{error}\n")
            else:
                self._reply(200, json.dumps(found, separators=(",", ":")), "application/json")
        else:
            self._reply(404, f"no such page; open {self.server.address}\n")

    def _reply(self, status: int, body: str, kind: str = "text/plain; charset=utf-8") -> None:
        data = body.encode()
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Cache-Control", "no-store")
        self.send_header("Content-Security-Policy", document.POLICY)
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        """Log nothing, so that the address stays visible in the terminal."""


class PageServer(ForkingTCPServer):
    """Serves the page on loopback. Each request is forked, as `mistakes_in` needs signals."""

    allow_reuse_address = True
    block_on_close = False

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", port), _Request)
        self.address = f"http://127.0.0.1:{self.server_address[1]}/"
        self.page = page_of()
        self._signal_mask = signal.pthread_sigmask(signal.SIG_BLOCK, ())

    def process_request(self, request: Any, client_address: Any) -> None:
        """Fork with signals blocked, because Python discards a KeyboardInterrupt in fork hooks."""
        try:
            signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
            super().process_request(request, client_address)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, self._signal_mask)

    def finish_request(self, request: Any, client_address: Any) -> None:
        """Answer, in the process of this request: only the first process keeps the port."""
        signal.pthread_sigmask(signal.SIG_SETMASK, self._signal_mask)
        self.socket.close()
        super().finish_request(request, client_address)

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Print the error, unless a browser has only disconnected."""
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)
