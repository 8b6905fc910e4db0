"""The connections of clients and operators: flow control, flushing and closing.

A `RespConnection` joins a socket to its *conversation*: the `Connection` or `AdminClient` of the
node, which parses and executes the commands. It passes input to the conversation, writes the
replies, and stops reading while the node cannot take more. `ClientConnection` adds what Redis
clients need; `admin_connection.py` has the subclass for operators.

`Traffic` holds all connections of a node. It shares reading fairly among them, and ends those that
hold too much memory. The shell calls it in each turn, and the ticker in each tick.

A conversation is *stopped* while its input has to wait, as behind a held command. It is *answered*
once all work for its input is done. The node *counts* the memory of those connections that hold
much. That memory is *scarce* when connections have to wait for it, and *full* when some have to be
evicted.
"""

from __future__ import annotations

import asyncio
import logging
from abc import abstractmethod
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import cast

from eraft import limits
from eraft._impl import io_thread, sockets
from eraft.net.clients.lingering import Lingering
from eraft.net.limited_connections import LimitedConnections
from eraft.net.node_connection import NodeConnection, closes_on_error
from eraft.net.shell import Shell
from eraft.node.admin.admin_client import AdminClient
from eraft.node.clients.connection import Connection, always_false
from eraft.node.clients.input_parsing import buffer_input
from eraft.node.session.client_socket import ClientSocket
from eraft.node.session.reply_queue import ClientMemory
from eraft.node.session.session import Port

logger = logging.getLogger("eraft.net")

FULL_BUFFERS = 4
"""Once the receive buffer has been filled this often between two turns, each connection that fills
it has to wait. After each turn, this many waiting connections resume."""
_DROPPED = "client %s has disconnected, and its last commands are dropped %s"


class RespConnection(NodeConnection, sockets.Endpoint, asyncio.BufferedProtocol):
    """The socket's side of a RESP connection, which writes replies once a turn.

    All connections read into one buffer. That is safe because a conversation parses or copies all
    bytes before `buffer_updated` returns.
    """

    transport: asyncio.Transport
    conversation: Connection | AdminClient
    """The node's side of this connection."""

    def __init__(self, shell: Shell, traffic: Traffic) -> None:
        NodeConnection.__init__(self, shell)
        sockets.Endpoint.__init__(self, traffic.sockets)
        self.traffic = traffic
        self._addr = ""
        self.open = False
        """Whether the connection has a socket and a conversation."""
        self.full_buffers = 0
        """How often the connection has filled the receive buffer since it waited for others."""
        self._aborting = False
        """Whether the next flush closes the connection at once, without its remaining replies."""
        self._discarded_bytes = 0
        self._reply_check: asyncio.TimerHandle | None = None

    @abstractmethod
    def open_conversation(self, addr: str, laddr: str) -> Connection | AdminClient:
        """Return the node's side of this connection."""

    @abstractmethod
    def close_conversation(self) -> None:
        """Forget the node's side of this connection, which has ended."""

    def abort(self) -> None:
        """Close this connection at once, and free all that the node holds for it."""
        self.transport.abort()
        self._ended()

    def _ended(self) -> None:
        """Forget the connection and its conversation. A second call does nothing more."""
        self.traffic.forget(self)
        if self._reply_check is not None:
            # A pending timer would keep all objects of the connection alive, which slows down
            # garbage collections.
            self._reply_check.cancel()
        if self.open:
            self.open = False
            self.close_conversation()

    @property
    def counted(self) -> bool:
        """Whether the node holds so much for this connection that its memory is counted."""
        return self.conversation.replies.counted

    # From the event loop

    @closes_on_error
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.shell.set_time()
        self._addr = shown_address(self.transport.get_extra_info("peername"))
        laddr = shown_address(self.transport.get_extra_info("sockname"))
        self.conversation = self.open_conversation(self._addr, laddr)
        self.open = True
        # With more unsent replies than this, the transport calls `pause_writing`.
        self.transport.set_write_buffer_limits(high=limits.CLIENT_OUTPUT_BYTES // 64)

    @closes_on_error
    def connection_lost(self, error: Exception | None) -> None:
        self.shell.set_time()
        self._ended()

    def get_buffer(self, size_hint: int) -> memoryview:
        return self.traffic.receive_buffer

    def buffer_updated(self, size_bytes: int) -> None:
        self.shell.expect_input()
        try:
            self.conversation.receive(self.traffic.receive_buffer[:size_bytes])
            self.taken_in(size_bytes)
        except Exception as error:
            self.on_input_error(error)

    def on_input_error(self, error: Exception) -> None:
        """Let the node close the connection: its writes may be in a write batch already."""
        self.conversation.close_on_error(error)

    def taken_in(self, size_bytes: int) -> None:
        """Called when the node has the input: pause reading if it cannot take more."""
        if self.closing:
            self.discard(size_bytes)
            return
        traffic = self.traffic
        conversation = self.conversation
        waits_bytes = conversation.input_bytes
        # Count the memory if much input waits, or if a stopped conversation may hold much. Its held
        # command is not among the waiting bytes, and may be as large as this input.
        large = size_bytes > limits.UNCOUNTED_BYTES
        if waits_bytes > limits.UNCOUNTED_BYTES or (
            conversation.stopped and (waits_bytes or large)
        ):
            self.count_memory()
        if not self._takes_more:
            self._pause()
        elif size_bytes == limits.RECEIVE_BUFFER_BYTES and traffic.must_wait(self):
            self.transport.pause_reading()
        memory = self._memory
        if memory.full:
            traffic.evict(memory)

    def discard(self, size_bytes: int) -> None:
        """Count input that arrives after the close, while the last replies are sent."""
        self._discarded_bytes += size_bytes
        if self._discarded_bytes > limits.LINGER_BYTES:
            self.abort()

    @property
    def _takes_more(self) -> bool:
        """Whether to continue reading.

        A client that does not read its replies may first want to write the rest of its commands. If
        the node did not take them, both would wait for ever.
        """
        conversation = self.conversation
        memory = self._memory
        if self.closing:
            return True
        if conversation.stopped and not conversation.output_full:
            # The node resumes by itself. Most clients send nothing before that.
            return not conversation.input_bytes
        # While memory is scarce, the node decides which connections may take more input.
        return not memory.scarce or memory.admits(conversation.replies)

    @property
    def _memory(self) -> ClientMemory:
        return self.shell.node.service.memory

    @closes_on_error
    def eof_received(self) -> bool:
        """Called when the client sends no more: close once everything it sent is answered."""
        self.closing = True
        self._flush_soon()
        self._expect_replies()
        return not self.transport.is_closing()  # with TLS, uvloop warns of what cannot be kept open

    def _expect_replies(self) -> None:
        """Set a timer that ends a half-closed connection if no more replies leave.

        The client may be gone, which shows only when something is sent to it. Until then the node
        would keep working for it, while others wait. Replies that are on their way to a slow client
        are no reason to end the connection: if the client is gone, sending them fails.
        """
        replies = self.conversation.replies
        patience_s = 0.0 if replies.session is None else replies.session.patience_s
        self._reply_check = asyncio.get_running_loop().call_later(
            limits.HALF_CLOSED_S + patience_s, self._check_replies, replies.taken
        )

    @closes_on_error
    def _check_replies(self, taken: int) -> None:
        """End a half-closed connection if no reply has left since `replies.taken` was `taken`."""
        if (
            self.open
            and self.conversation.replies.taken == taken
            and not self.transport.get_write_buffer_size()
            and not self._memory.scarce  # its next reply may be waiting for memory
        ):
            self.shell.set_time()
            self.abort()
        elif self.open:
            self._expect_replies()

    @closes_on_error
    def pause_writing(self) -> None:
        """Called when the client reads too slowly: execute nothing more until it has caught up."""
        self.conversation.output_full = True
        self._read_on_if_possible()

    @closes_on_error
    def resume_writing(self) -> None:
        self.shell.set_time()
        self.conversation.output_full = False
        try:
            self.conversation.resume()
        except Exception as error:
            self.conversation.close_on_error(error)
        self._read_on_if_possible()
        self.shell.schedule()

    # From the node and the server

    def on_close(self, why: str, at_once: bool) -> None:
        """Called when the node ends this connection: at once, or when everything is answered.

        The socket is left alone until the next flush, because the node may be in the middle of work
        for other clients.
        """
        logger.debug("closing %s: %s", self._addr, why)
        self.closing = True
        self._aborting = self._aborting or at_once
        self._flush_soon()

    def _flush_soon(self) -> None:
        self.on_output()
        self.shell.schedule()

    def flush(self) -> None:
        """Write the replies that are ready; then close or resume reading, if that is due."""
        try:
            replies = self.conversation.replies
            transport = self.transport
            if replies.output:
                data = replies.take()
                if data and not transport.is_closing():
                    transport.write(data)
            # These receipts are callbacks that wait until the kernel has taken the replies.
            if replies.receipts and not (
                transport.is_closing() or transport.get_write_buffer_size()
            ):
                self.on_sent()
            if replies.counted or transport.get_write_buffer_size():
                self.count_memory()
            if self.closing:
                self._close()
            self._read_on_if_possible()
        except Exception as error:
            self.close_on_error(error)

    def on_sent(self) -> None:
        """Called when the kernel has taken all replies that were written."""
        if self.open and self.conversation.replies.receipts:
            self.conversation.replies.confirm()
            self.shell.schedule()

    def resume_reading(self) -> None:
        """Resume reading: others had their turn since this connection filled the receive buffer."""
        if not self.paused and not self.transport.is_closing():
            self.transport.resume_reading()

    def count_memory(self) -> None:
        """Count the memory that the node holds for this connection now."""
        self.conversation.count_memory(self.transport.get_write_buffer_size())

    def _close(self) -> None:
        if self._aborting:
            self.abort()
        elif self.conversation.answered:
            self.transport.close()

    def _pause(self) -> None:
        if not self.paused and not self.transport.is_closing():
            self.paused = True
            self.transport.pause_reading()
            self.traffic.paused.add(self)

    def _read_on_if_possible(self) -> None:
        if self.paused and self._takes_more:
            self.paused = False
            self.traffic.paused.discard(self)
            if not self.transport.is_closing():
                self.transport.resume_reading()


class ClientConnection(RespConnection):
    """The connection of a Redis client. It outlives a socket that is reset: see `on_reset`."""

    conversation: Connection
    has_input: Callable[[], bool]
    """Whether the transport has input that is not received yet."""
    has_eof: Callable[[], bool]
    """Whether the client has closed its side, even if that is not received yet."""

    def __init__(
        self, shell: Shell, traffic: Traffic, *, encrypted: bool = False, port: Port = Port.CLIENT
    ) -> None:
        super().__init__(shell, traffic)
        self._encrypted = encrypted
        self._reset_deadline: asyncio.TimerHandle | None = None
        """Set while the connection executes its last commands without a socket."""
        self._port = port
        self.is_stale = False
        """Whether the node has been frozen since this connection was accepted. A session that
        begins later inherits the flag: see `eraft.node.thawing`."""

    @property
    def progress(self) -> tuple[int, ...]:
        """Values that change when the client sends or reads.

        The result is () if the client may be waiting for the node, and so is not to blame.
        """
        client = self.conversation
        unsent_bytes = self.transport.get_write_buffer_size()
        waits = not unsent_bytes and not client.answered and client.session.blocked is None
        if waits or self.has_input():
            return ()
        return unsent_bytes, client.replies.taken, client.input_bytes

    @property
    def awaits_acknowledgement(self) -> bool:
        """Whether a job would return to its queue if the socket were closed now."""
        graces = self.shell.node.service.tickets.graces
        return self.open and graces.awaits_acknowledgement(self.conversation.session.id)

    @property
    def _takes_more(self) -> bool:
        """Whether to continue reading; the end of a blocked client has to be seen at once."""
        return self.conversation.session.blocked is not None or super()._takes_more

    @closes_on_error
    def eof_received(self) -> bool:
        self.shell.set_time()
        self.conversation.on_input_ended()
        return bool(super().eof_received())

    @closes_on_error
    def on_reset(self, rest: Iterable[bytes]) -> None:
        """Called before a reset socket is closed, with the input that the kernel still has.

        If a client closes its socket right after sending a pipeline, its kernel answers the first
        reply with a reset. The node still executes the commands, as after an ordinary end of input,
        and drops their replies. The transport is closing from now on, so no reply counts as sent.
        """
        client = self.conversation
        blocked = self.conversation.session.blocked
        if blocked is not None and blocked.keys:  # nothing behind a blocking command is executed
            return
        client.session.input_ended = True
        # Otherwise the node would drop the client's reads, and its writes would wait for those.
        client.hung_up = always_false
        wait_s = limits.RESET_INPUT_S + client.session.patience_s
        loop = asyncio.get_running_loop()
        self._reset_deadline = loop.call_later(wait_s, self._drop_input, wait_s)
        for data in () if client.closed else rest:
            if not client.replies.has_room(len(data)):
                logger.warning(_DROPPED, self._addr, "because memory is scarce")
                break
            buffer_input(client, data)
            self.count_memory()

    @closes_on_error
    def connection_lost(self, error: Exception | None) -> None:
        if self._reset_deadline is None or not self.open:
            super().connection_lost(error)
            return
        # The socket was reset, but its last commands still have to be executed. Treat that as the
        # end of the input, and resume a conversation that waited for the client to read.
        if not self.closing:
            self.eof_received()
        self.resume_writing()
        self._flush_soon()

    @closes_on_error
    def _drop_input(self, waited_s: float) -> None:
        logger.warning(_DROPPED, self._addr, f"after {waited_s:g} s")
        self.shell.set_time()
        self.abort()

    def _close(self) -> None:
        # After a reset no socket is left that could report its close, so end the connection here.
        if self._reset_deadline is not None and self.conversation.answered:
            self.abort()
        else:
            super()._close()

    def end_stalled(self) -> None:
        """End the connection: its client makes no progress, and others wait for its memory."""
        self.conversation.evict(
            f"nothing was sent or read for {limits.CLIENT_STALLED_S:g} s, and memory is scarce",
            at_once=self.transport.get_write_buffer_size() > 0,
        )

    def open_conversation(self, addr: str, laddr: str) -> Connection:
        client = self.shell.node.connect(
            addr, laddr, self.on_output, self.on_close, encrypted=self._encrypted, port=self._port
        )
        client.hung_up = self.transport.is_closing
        client.has_eof = self.has_eof
        client.session.is_stale = self.is_stale
        client.session.socket = cast(ClientSocket, self.transport)
        return client

    def close_conversation(self) -> None:
        if self._reset_deadline is not None:
            self._reset_deadline.cancel()
        self.shell.node.disconnect(self.conversation)
        self.shell.schedule_if_needed()


class Traffic:
    """All connections of clients and operators, and their flow control."""

    def __init__(self) -> None:
        self.receive_buffer = memoryview(bytearray(limits.RECEIVE_BUFFER_BYTES))
        """The buffer into which every connection reads."""
        self.sockets = sockets.Sockets(self.receive_buffer)
        """The sockets of clients."""
        self.clients: dict[ClientConnection, None] = {}
        """All accepted connections: a TLS handshake may still be under way."""
        self.strangers: dict[ClientConnection, None] = {}
        """The clients that came to the sentinel port while it needed no login, oldest first."""
        self.operators = LimitedConnections[RespConnection](limits.ADMIN_CONNECTIONS)
        self.lingering = Lingering()
        self.paused: set[RespConnection] = set()
        """Connections from which nothing is read for now."""
        self.waiting_to_read: deque[RespConnection] = deque()
        """Connections that filled the receive buffer: after each turn, the first few resume."""
        self.full_buffers = 0
        """How often the receive buffer was filled since the last turn."""
        self._stalled: dict[ClientConnection, tuple[tuple[int, ...], float]] = {}
        """Clients that make no progress, with their state and the time of its last change."""

    def __iter__(self) -> Iterator[RespConnection]:
        return (it for it in (*self.clients, *self.operators) if it.open)

    def start_io_thread(self, setting: str) -> None:
        """Start the I/O thread if the setting `io_thread` asks for it.

        The value `auto` starts none. The command that starts the nodes of a machine replaces `auto`
        with its own choice.
        """
        if setting in ("on", "always"):
            # The thread sends replies. With `always` it takes even a single one.
            thread = io_thread.IoThread(limits.IO_THREAD_BATCH if setting == "on" else 1)
            self.sockets.use(thread)
            thread.start()

    def count_unsent(self) -> int:
        """Return the size of the replies that clients could lose if the process ended now."""
        if self.sockets.thread is not None:
            # Finish the sends that the I/O thread has, so that their unsent rests are counted.
            self.sockets.thread.settle_all()
        kept_bytes = sum(it.transport.get_write_buffer_size() for it in self.clients if it.open)
        return kept_bytes + self.lingering.count_unsent()

    def end_all(self) -> None:
        """Send what is answered, and end all connections."""
        for connection in self:
            connection.flush()
            connection.abort()
        for client in list(self.clients):
            client.abort()  # it has not finished its TLS handshake
        self.lingering.close()

    def forget(self, connection: RespConnection) -> None:
        """Forget a connection whose socket is gone."""
        if isinstance(connection, ClientConnection):
            self.clients.pop(connection, None)
            self.strangers.pop(connection, None)
        self.sockets.unflushed.pop(connection, None)
        self.paused.discard(connection)

    # Input

    def must_wait(self, connection: RespConnection) -> bool:
        """Note that a connection has filled the receive buffer; return whether others come first.

        A connection that has to wait goes to the front of the queue, until it has sent as much as
        the largest value. So one large value is received completely before the next one begins.
        """
        connection.full_buffers += 1
        self.full_buffers += 1
        if self.full_buffers < FULL_BUFFERS:
            return False
        if connection.full_buffers * limits.RECEIVE_BUFFER_BYTES <= limits.LARGEST_VALUE_BYTES:
            self.waiting_to_read.appendleft(connection)
        else:
            connection.full_buffers = 0
            self.waiting_to_read.append(connection)
        return True

    def resume_reading(self) -> None:
        """Resume reading from some connections that had to wait for others."""
        self.full_buffers = 0
        for _ in range(min(len(self.waiting_to_read), FULL_BUFFERS)):
            self.waiting_to_read.popleft().resume_reading()

    # Memory

    def evict(self, memory: ClientMemory) -> None:
        """Evict the connections that hold most memory if all together hold too much."""
        self.count_memory()
        memory.evict()
        self.sockets.flush()

    def count_memory(self) -> None:
        """Count the memory of large connections again: replies may have been read since."""
        for connection in self:
            if connection.counted:
                connection.count_memory()

    def end_stalled(self, memory: ClientMemory, now_s: float) -> None:
        """End clients that neither send nor read, if they hold memory for which others wait."""
        # `refused` is set whenever a connection has to wait for memory.
        others_wait, memory.refused = memory.refused, False
        before, self._stalled = self._stalled, {}
        if not others_wait:
            return
        for client in self.clients:
            state = client.progress if client.open and client.counted else ()
            if state:
                last_state, since_s = before.get(client, ((), now_s))
                self._stalled[client] = state, since_s if state == last_state else now_s
        for client, (_, since_s) in self._stalled.items():
            if now_s - since_s >= limits.CLIENT_STALLED_S:
                client.end_stalled()


def shown_address(name: object) -> str:
    """Return one end of a connection as host:port."""
    if isinstance(name, tuple):
        host, port = name[:2]
        return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    return "?:0"  # it is gone already
