"""The HTTP port: the console, `/metrics` for Prometheus, and checks for load balancers.

`net/node_ports.py` creates one `Web` for the port, which creates a `WebConnection` for each client.
This module parses requests, checks logins and sends the answers. The contents come from
`node/monitoring/`. Only `/health` and `/ready` are open to everyone.
"""

from __future__ import annotations

import asyncio
import base64
import re
from collections.abc import Callable, Sequence
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any, cast
from urllib.parse import unquote_to_bytes

import h11
import orjson
from prometheus_client.exposition import CONTENT_TYPE_LATEST

from eraft import limits
from eraft.net.clients.connections import shown_address
from eraft.net.http import document
from eraft.net.limited_connections import LimitedConnections
from eraft.net.node_connection import NodeConnection, closes_on_error
from eraft.net.ports.wrong_protocol import answer
from eraft.net.shell import Shell
from eraft.net.tls.remote_certificate import is_member
from eraft.node.auth.authenticator import Account, Authenticator, Ends
from eraft.node.monitoring import health
from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.monitoring.metrics import Exposition
from eraft.node.monitoring.overview import Overview
from eraft.node.monitoring.queues import job_pages
from eraft.node.node import Node
from eraft.node.options import REGISTERED_PORTS
from eraft.shardkv.permissions import Permissions
from eraft.types import is_name, split_address

_TEXT = "text/plain; charset=utf-8"
_HTML = "text/html; charset=utf-8"
_JSON = "application/json"
_INDEX = b"""\
/         the cluster, for people
/metrics  figures for Prometheus
/targets  all nodes, for Prometheus's HTTP discovery
/health   200 if nothing is wrong with this node
/ready    200 if clients and the other nodes can rely on this node
"""


_FOR_ALL = (b"/health", b"/ready")
"""Pages for load balancers, which cannot log in."""
_LOG_IN = b"log in as a user of the cluster who may call INFO\n"
_OTHER_HOST = b"this node has another host name: use that or its IP address, or log in\n"
_PRIVATE_DOMAINS = (".localhost", ".local", ".internal", ".home.arpa", ".svc")


def _header(request: h11.Request, name: bytes) -> bytes:
    return next((value for it, value in request.headers if it == name), b"")


def _is_own_host(request: h11.Request, node: Node) -> bool:
    """Return whether a request's Host header cannot be the name of a stranger's web site.

    Such a site can point its name to this node (DNS rebinding). Its scripts could then read the
    console through a browser that needs no password here.
    """
    text = _header(request, b"host").decode("latin-1").lower()
    host = re.sub(r":\d*$", "", text).strip("[]").rstrip(".")
    own = (node.options.http, *(getattr(node.address, port) for port in REGISTERED_PORTS))
    is_public = is_name(host) and "." in host and not host.endswith(_PRIVATE_DOMAINS)
    return not is_public or host in {split_address(it)[0].lower().rstrip(".") for it in own}


def _logged_in(authenticator: Authenticator, request: h11.Request, ends: Ends) -> Account | None:
    """Return the user of a request's Authorization header, None without the right password."""
    kind, _, encoded = _header(request, b"authorization").partition(b" ")
    try:
        name, _, password = base64.b64decode(encoded, validate=True).partition(b":")
    except ValueError:
        return None
    return (
        authenticator.authenticate(name, password, ends)
        if kind.lower() == b"basic" and name
        else None
    )


def _page() -> bytes:
    folder = Path(__file__).with_name("console")
    names = ("style.css", "charts.js", "usage.js", "backlog.js", "jobs.js", "page.js")
    parts = (folder / name for name in names)
    return document.assemble(folder / "page.html", document.ELEMENTS, *parts)


class Web:
    """The shared state of the port's connections."""

    def __init__(self, shell: Shell, watch: Watch) -> None:
        self.shell = shell
        self.watch = watch
        self.exposition = Exposition(shell.node, watch)
        self.overview = Overview(shell.node, watch)
        self.page = _page()
        self.connections = LimitedConnections[WebConnection](limits.WEB_CONNECTIONS)

    def accept(self) -> WebConnection:
        """Return the protocol of a new connection."""
        return WebConnection(self)

    def close(self) -> None:
        """End all connections."""
        for connection in list(self.connections):
            connection.abort()


class WebConnection(NodeConnection, asyncio.Protocol):
    """One HTTP connection, which handles one request at a time.

    It reads the next request only after the last answer has been sent, and after the event loop has
    served other connections.
    """

    _transport: asyncio.Transport

    def __init__(self, web: Web) -> None:
        super().__init__(web.shell)
        self._web = web
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=limits.WEB_HEAD_BYTES)
        self._answering = False
        self._leaving = False
        """Whether an answer is being sent. The write buffer cannot tell: TLS handshakes use it
        too."""
        self._request: h11.Request | None = None
        self._reader: Permissions | None = None
        """The permissions of the request's user, None for a member of the cluster."""
        self._deadline: asyncio.TimerHandle | None = None
        """The timer that ends an incomplete request. None while no request is expected."""
        self._pages: dict[bytes, Callable[[], None]] = {
            b"/": lambda: self._send(200, self._web.page, _HTML),
            b"/cluster.json": lambda: self._send(200, web.overview.body(self._reader), _JSON),
            b"/jobs.json": self._send_jobs,
            b"/metrics": self._send_metrics,
            b"/targets": self._send_targets,
            b"/health": lambda: self._send_findings(health.faults(self.shell.node)),
            b"/ready": lambda: self._send_findings(self._web.watch.unready_reasons()),
        }

    @property
    def busy(self) -> bool:
        """Whether the connection waits for an answer."""
        return self._answering

    @property
    def _ends(self) -> Ends:
        peer, own = map(self._transport.get_extra_info, ("peername", "sockname"))
        return shown_address(peer), shown_address(own)

    def abort(self) -> None:
        """End the connection at once."""
        self._transport.abort()

    # From the event loop

    @closes_on_error
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        # With a limit of 0, the event loop calls `resume_writing` once the buffer is empty.
        self._transport.set_write_buffer_limits(high=0)
        self._web.connections.add(self)
        self._expect_request()

    @closes_on_error
    def connection_lost(self, error: Exception | None) -> None:
        self._web.connections.discard(self)
        self._forget_deadline()

    @closes_on_error
    def data_received(self, data: bytes) -> None:
        # If there are too many connections, the one that was silent for longest is ended.
        self._web.connections.touch(self)
        self._http.receive_data(data)
        self._resume()

    @closes_on_error
    def eof_received(self) -> bool:
        self._http.receive_data(b"")
        self._resume()
        # Keep the transport open only for an answer that is still to be sent.
        return self._answering

    def resume_writing(self) -> None:
        self._on_sent()

    # Requests

    def _resume(self) -> None:
        """Answer the next request, if it is there."""
        while not self._answering and not self._transport.is_closing():
            try:
                event = self._http.next_event()
            except h11.RemoteProtocolError as error:
                self._refuse(error.error_status_hint, str(error))
                return
            if isinstance(event, h11.Request):
                self._request = event
            elif isinstance(event, h11.EndOfMessage) and self._request is not None:
                self._answer(self._request)
            elif isinstance(event, h11.Data):
                self._refuse(413, "no request has a body here")
            elif isinstance(event, h11.ConnectionClosed):
                self._transport.close()
            else:
                self._wait(self._http.trailing_data[0])
                return

    def _wait(self, begun: bytes) -> None:
        """Wait for the rest of a request, of which `begun` has arrived. Refuse other protocols."""
        is_new = self._http.their_state is h11.IDLE
        line, ended, _ = begun.partition(b"\n")
        is_other = not begun[:1].isalpha() or (ended and b" HTTP/" not in line)
        if is_new and begun and is_other:
            self._transport.write(answer(begun, "this port speaks HTTP"))
            self._transport.close()
        elif begun or not is_new:
            self._expect_request()

    def _expect_request(self) -> None:
        if self._deadline is None:
            loop = asyncio.get_running_loop()
            self._deadline = loop.call_later(limits.WEB_REQUEST_S, self._give_up)

    def _forget_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None

    @closes_on_error
    def _give_up(self) -> None:
        if self._http.trailing_data[0]:
            self._refuse(408, "the rest of the request has not come in time")
        else:
            self._transport.close()

    def _answer(self, request: h11.Request) -> None:
        self._forget_deadline()
        self._answering = True
        self._transport.pause_reading()
        path = request.target.partition(b"?")[0]
        page = self._pages.get(path)
        if request.method not in (b"GET", b"HEAD"):
            self._send(405, b"only GET and HEAD\n")
        elif page is None:
            self._send(404, b"no such page; there are:\n" + _INDEX)
        elif path not in _FOR_ALL and (refusal := self._log_in(request)):
            self._send(*refusal)
        else:
            # The page calls into the node, which needs the present time before, and may need a turn
            # afterwards.
            self.shell.set_time()
            page()
            self.shell.schedule_if_needed()

    def _log_in(self, request: h11.Request) -> tuple[int, bytes] | None:
        """Authenticate a request. Return the status and body of a refusal, or None to admit it.

        A user needs the right to call INFO. A member of the cluster needs only its certificate.
        """
        node = self.shell.node
        transport = self._transport
        if is_member(transport, node.identity.cluster_id):
            self._reader = None
            return None
        ends = self._ends
        named = _logged_in(node.authenticator, request, ends)
        # Without a login, `enter` returns the default user, if that one needs no password.
        account = named or node.authenticator.enter(*ends)
        if account is None or b"INFO" not in account.permissions.commands:
            return 401, _LOG_IN
        self._reader = account.permissions
        # A stranger's site knows no password and fails TLS, so only other requests need the check.
        is_trusted = named or transport.get_extra_info("ssl_object") or _is_own_host(request, node)
        return None if is_trusted else (403, _OTHER_HOST)

    def _refuse(self, status: int, why: str) -> None:
        """Answer with an error, and end the connection."""
        self._answering = True
        if self._http.our_state in (h11.IDLE, h11.SEND_RESPONSE):
            self._send(status, f"{why}\n".encode())
        self._transport.close()

    # Answers

    def _send_metrics(self) -> None:
        send = partial(self._send, 200, content_type=CONTENT_TYPE_LATEST)
        self._web.exposition.get(send, self._reader)

    def _send_targets(self) -> None:
        targets = [it.http for _, it in sorted(self.shell.node.table.nodes.items()) if it.http]
        self._send(200, orjson.dumps([{"targets": targets}]), _JSON)

    def _send_jobs(self) -> None:
        """Answer with a page of jobs. Even a member of the cluster reads them as a user."""
        node = self.shell.node
        request = self._request
        ends = self._ends
        assert request is not None, "it is being answered"
        account = _logged_in(node.authenticator, request, ends) or node.authenticator.enter(*ends)
        query = request.target.partition(b"?")[2]
        pairs = (it.partition(b"=") for it in query.split(b"&"))
        fields = {k.decode(): unquote_to_bytes(it.replace(b"+", b" ")) for k, _, it in pairs}

        def answer(found: dict[str, Any]) -> None:
            error = found.get("error", "")
            status = 400 if error else 200
            if error.startswith(("NOPERM", "NOAUTH")):
                status = 403
            self._send(status, orjson.dumps(found.get("ok", found)), _JSON)

        job_pages.ask(node, self._web.watch.jobs(), fields, account, ends, answer)

    def _send_findings(self, found: Sequence[str]) -> None:
        lines = found or ["ok", *health.warnings(self.shell.node)]
        self._send(503 if found else 200, ("\n".join(lines) + "\n").encode())

    @closes_on_error  # the node calls it in its turn
    def _send(self, status: int, body: bytes, content_type: str = _TEXT) -> None:
        if self._transport.is_closing():
            return
        http = self._http
        headers = [
            ("Content-Type", content_type),
            ("Content-Length", str(len(body))),
            ("Cache-Control", "no-store"),
            ("Content-Security-Policy", document.POLICY),
        ]
        if status == 401:
            headers.append(("WWW-Authenticate", 'Basic realm="eraft"'))
        asks_head = self._request is not None and self._request.method == b"HEAD"
        events = (
            h11.Response(status_code=status, reason=HTTPStatus(status).phrase, headers=headers),
            h11.Data(data=b"" if asks_head else body),
            h11.EndOfMessage(),
        )
        self._leaving = True
        self._transport.write(b"".join(http.send(event) or b"" for event in events))
        if not self._transport.get_write_buffer_size():
            asyncio.get_running_loop().call_soon(self._on_sent)

    @closes_on_error
    def _on_sent(self) -> None:
        """Called when the write buffer is empty. If an answer was sent, read the next request."""
        if not self._leaving:
            return
        self._leaving = False
        self._answering = False
        self._request = None
        if self._http.our_state is not h11.DONE:
            self._transport.close()
        elif not self._transport.is_closing():
            self._http.start_next_cycle()
            self._transport.resume_reading()
            self._resume()
