"""A proxy in front of each node of a cluster, which cuts connections at random."""

from __future__ import annotations

import re
import socket
import threading
from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from random import Random
from socketserver import BaseRequestHandler, ThreadingTCPServer
from typing import Self

CHUNK_BYTES = 65536
_MOVED = re.compile(rb"(-MOVED \d+ )([\d.]+):(\d+)\r\n")


class Proxy(ThreadingTCPServer):
    """The proxy of one node. It listens on a free port."""

    daemon_threads = True  # the end waits for no connection that a client has forgotten

    def __init__(self, node: tuple[str, int], proxies: Proxies) -> None:
        super().__init__(("127.0.0.1", 0), Link)
        self.node = node
        self.proxies = proxies


class Link(BaseRequestHandler):
    """A connection of a client, and the one to the node that belongs to it."""

    server: Proxy

    def handle(self) -> None:
        with suppress(OSError), socket.create_connection(self.server.node) as node:
            replies = threading.Thread(target=self._pass, args=(node, self.request, "reply"))
            replies.start()
            self._pass(self.request, node, "request")
            replies.join()

    def _pass(self, source: socket.socket, target: socket.socket, what: str) -> None:
        """Pass data on until one side closes, or the connection is cut."""
        with suppress(OSError):
            while (data := source.recv(CHUNK_BYTES)) and not self.server.proxies.cuts(what):
                target.sendall(self.server.proxies.remapped(data))
        for end in (source, target):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


class Proxies:
    """A context with a proxy for each node."""

    def __init__(self, addresses: Iterable[str], seed: int = 1) -> None:
        self.chance = 0.0
        """How often a piece of a request or of a reply is lost, and its connection with it."""
        self.lost: Counter[str] = Counter()
        self._random = Random(seed)
        nodes = [address.rsplit(":", 1) for address in addresses]
        self._proxies = {(host, int(port)): Proxy((host, int(port)), self) for host, port in nodes}
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        for proxy in self._proxies.values():
            self._stack.enter_context(proxy)
            thread = threading.Thread(target=proxy.serve_forever, args=(0.01,))
            thread.start()
            self._stack.callback(thread.join)
            self._stack.callback(proxy.shutdown)
        return self

    def __exit__(self, *_: object) -> None:
        """End the proxies."""
        self._stack.close()

    def cuts(self, what: str) -> bool:
        """Whether to lose a piece of data now."""
        if self._random.random() >= self.chance:
            return False
        self.lost[what] += 1
        return True

    def remapped(self, data: bytes) -> bytes:
        """Let redirections name the proxies: redis-py applies `address_remap` only to slots."""

        def to_proxy(moved: re.Match[bytes]) -> bytes:
            host, port = self.of((moved[2].decode(), int(moved[3])))
            return b"%b%b:%d\r\n" % (moved[1], host.encode(), port)

        return _MOVED.sub(to_proxy, data)

    def of(self, node: tuple[str, int]) -> tuple[str, int]:
        """Return the address of a node's proxy, as redis-py wants it for `address_remap`."""
        host, port = self._proxies[node].server_address[:2]
        return str(host), int(port)
