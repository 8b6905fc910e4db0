"""Acceptor of the peer, admin, HTTP and machine ports: plain, TLS, or both.

An `Acceptor` gets each new socket of one port, finds out whether the other end speaks TLS, and
hands the connection to an asyncio protocol. `NodePorts` and the supervisor of a machine use it. The
many connections of Redis clients have transports of their own: see `eraft.net.clients`.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from eraft import limits
from eraft._impl import tls_records
from eraft.net.ports.refusal_log import RefusalLog
from eraft.net.ports.wrong_protocol import SHOWN_BYTES, TLS
from eraft.net.tls import records

logger = logging.getLogger("eraft.net")

Context = Callable[[], ssl.SSLContext]
"""Returns the current TLS context: certificates are renewed."""
Factory = Callable[[], asyncio.BaseProtocol]
Refuse = Callable[[bytes], bytes]
"""Returns the answer to a connection that begins with these bytes."""


class Acceptor:
    """Accepts the connections of one port, and does the TLS handshake where there is one.

    The first byte shows whether a connection speaks TLS. Connections that are in their handshake or
    have sent nothing are limited: beyond the limit, a new one closes the oldest.
    """

    def __init__(
        self,
        name: str,
        factory: Factory,
        refusals: RefusalLog,
        context: Context | None = None,
        refuse: Refuse | None = None,
        encrypting: records.Factory | None = None,
    ) -> None:
        """`context` is None for a port without TLS.

        With `refuse`, a connection without TLS is sent the result of that function, and is closed.
        `encrypting` replaces `factory` for TLS connections. Its protocols encrypt by themselves.
        """
        self._encrypting = encrypting
        self._name = name
        self._factory = factory
        self._context = context
        self._refuse = refuse
        self._refusals = refusals
        self._handshakes: dict[asyncio.Task[None], None] = {}

    def accept(self, sock: socket.socket) -> None:
        """Make a protocol for a connection once its handshake is over."""
        loop = asyncio.get_running_loop()
        task = loop.create_task(self._handshake(sock))
        self._handshakes[task] = None
        task.add_done_callback(partial(self._on_done, sock))
        if len(self._handshakes) > limits.HANDSHAKES_AT_ONCE:
            # The new tasks run first, because a connection without TLS leaves the count at once.
            loop.call_soon(self._end_oldest)

    def _on_done(self, sock: socket.socket, task: asyncio.Task[None]) -> None:
        self._handshakes.pop(task, None)
        # A task that is cancelled before it has begun cannot close its socket by itself.
        if task.cancelled():
            sock.close()

    def _end_oldest(self) -> None:
        if len(self._handshakes) > limits.HANDSHAKES_AT_ONCE:
            task = next(iter(self._handshakes))
            del self._handshakes[task]
            task.cancel()

    def close(self) -> None:
        """End the connections that are still in their handshake."""
        for task in self._handshakes:
            task.cancel()

    async def _handshake(self, sock: socket.socket) -> None:
        context = None
        host = "?"
        with suppress(OSError):
            host = sock.getpeername()[0]
        try:
            async with asyncio.timeout(limits.TLS_HANDSHAKE_S) as deadline:
                if self._context is not None:
                    first = await _first_bytes(sock)
                    context = self._context() if first[:1] == TLS else None
                    # The port takes only TLS, or the other end is gone without sending anything.
                    if context is None and (self._refuse or not first):
                        await _answer_and_close(sock, self._refuse(first) if self._refuse else b"")
                        return
                if context is None:
                    # From here on, the task must not be cancelled. uvloop would close the transport
                    # of a protocol that may have a request already, and would never tell that
                    # protocol.
                    deadline.reschedule(None)
                    self._handshakes.pop(asyncio.current_task(), None)  # type: ignore[arg-type]
                loop = asyncio.get_running_loop()
                connect = partial(loop.connect_accepted_socket, sock=sock)
                if context is None or self._encrypting is None:
                    await connect(self._factory, ssl=context)
                else:
                    layer = tls_records.RecordLayer(context)
                    await records.shake_hands(connect, self._encrypting, layer)
        except (OSError, TimeoutError) as error:  # TLS errors are OSErrors too
            self._log(host, error)
            sock.close()
        except asyncio.CancelledError:
            sock.close()
        except Exception:
            sock.close()  # or the traceback would keep it open until a garbage collection
            raise

    def _log(self, host: str, error: Exception) -> None:
        why = getattr(error, "reason", "") or str(error)
        now_s = asyncio.get_running_loop().time()
        if why and self._refusals.should_log(f"{self._name} {host}", why, now_s):
            logger.warning("%s port: no TLS with %s: %s", self._name, host, why)


async def _answer_and_close(sock: socket.socket, answer: bytes) -> None:
    """Answer, and end the connection once the other end has read that.

    A socket that is closed before everything is received resets the connection.
    """
    sock.send(answer)
    sock.shutdown(socket.SHUT_WR)
    while await asyncio.get_running_loop().sock_recv(sock, limits.TLS_READ_BYTES):
        pass
    sock.close()


async def _first_bytes(sock: socket.socket) -> bytes:
    """Peek at the first bytes; return b"" if the other end is gone."""
    loop = asyncio.get_running_loop()
    readable = loop.create_future()

    def on_readable() -> None:
        if not readable.done():
            readable.set_result(None)

    loop.add_reader(sock.fileno(), on_readable)
    try:
        await readable
    finally:
        loop.remove_reader(sock.fileno())
    return sock.recv(SHOWN_BYTES, socket.MSG_PEEK)
