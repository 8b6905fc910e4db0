"""Connections of clients to simulated nodes."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from eraft.node.clients.connection import Connection
from eraft.node.session.reply_queue import ReplyQueue
from eraft.node.session.session import Port
from tests.sim.internal_errors import raise_internal_errors

if TYPE_CHECKING:
    from tests.sim.world import World

close_on_error = ReplyQueue.close_on_error


def _raise(queue: ReplyQueue, error: Exception) -> None:
    raise error


ReplyQueue.close_on_error = _raise  # type: ignore[method-assign]
"""A real node closes the connection and goes on. In a simulation the error must fail the test."""
raise_internal_errors()


def encoded(*args: bytes) -> bytes:
    """Return a command in RESP. For large values: inline commands are parsed byte by byte."""
    return b"*%d\r\n" % len(args) + b"".join(b"$%d\r\n%b\r\n" % (len(arg), arg) for arg in args)


READS_US = (1_000, 20_000)
"""How long a slow client waits before it reads on."""


class Conversation:
    """A client's connection to one node: it sends commands and collects the replies."""

    def __init__(self, world: World, node_id: int, port: Port = Port.CLIENT) -> None:
        self.received = b""
        self.closed = ""
        self.node_id = node_id
        self.on_data: Callable[[], None] | None = None
        """Called when data has arrived."""
        self.on_written: Callable[[], None] | None = None
        """Called when the node has output, which it sends after its turn."""
        self.on_sent: Callable[[bytes], None] | None = None
        """Called with the bytes that the node hands to its kernel."""
        self.has_hung_up = False
        self._world = world
        self._incarnation = world.incarnation(node_id)
        self._sends_us = 0
        self._comes_us = 0
        self._unread = b""
        """Data that a slow client has not read yet."""
        self.client: Connection = world.nodes[node_id].connect(
            "10.0.0.9:9", "10.0.0.1:1", self._ready, self._closed, port=port
        )
        self.client.has_eof = lambda: self.has_hung_up

    def send(self, *commands: str | bytes) -> None:
        """Send inline commands (text) or raw bytes."""
        world = self._world
        if self._incarnation != world.incarnation(self.node_id):
            return
        for command in commands:
            data = command.encode() + b"\r\n" if isinstance(command, str) else command
            if world.conditions.client_us[1]:
                arrives_us = world.now_us + world.rng.within(world.conditions.client_us)
                self._sends_us = max(self._sends_us, arrives_us)
                world.later(self._sends_us - world.now_us, self.node_id, self._deliver, data)
            else:
                self._deliver(data)

    def ask(self, *commands: str | bytes) -> bytes:
        """Send commands, and let the world settle. Return what has arrived meanwhile."""
        before = len(self.received)
        self.send(*commands)
        self._world.settle()
        return self.received[before:]

    def _deliver(self, data: bytes) -> None:
        with self._world.acting(self.node_id):
            try:
                self.client.receive(data)
            except Exception as error:
                self.client.close_on_error(error)

    def _ready(self) -> None:
        """Called when output waits. The world takes it after the node's next turn."""
        if self.on_written is not None:
            self.on_written()
        self._world.wake(self.node_id)

    def _closed(self, why: str, at_once: bool) -> None:
        self.closed = why

    def take(self) -> None:
        """Send the node's output on its way. It arrives even if the node crashes meanwhile."""
        data = self.client.replies.take()
        self.client.count_memory(0)
        world = self._world
        if self.client.replies.receipts:
            self.client.replies.confirm()
            world.wake(self.node_id)
        if self.on_sent is not None:
            self.on_sent(data)
        if world.on_output is not None:
            world.on_output(self.node_id, data)
        if world.conditions.read_bytes:
            if not self._unread:
                self._read_later()
            self._unread += data
            self.client.output_full = len(self._unread) > world.conditions.read_bytes
            return
        arrives_us = world.now_us + world.rng.within(world.conditions.client_us)
        self._comes_us = max(self._comes_us, arrives_us)
        if self._comes_us > world.now_us:
            world.later(self._comes_us - world.now_us, 0, self._came, data)
        else:
            self._came(data)

    def _read_later(self) -> None:
        world = self._world
        world.later(world.rng.within(READS_US), 0, self._read)

    def _read(self) -> None:
        """Let a slow client read a piece. The node resumes once little is left."""
        world = self._world
        read_bytes = world.conditions.read_bytes or len(self._unread)
        piece, self._unread = self._unread[:read_bytes], self._unread[read_bytes:]
        if self._unread:
            self._read_later()
        if self.client.output_full and len(self._unread) <= read_bytes:
            self.client.output_full = False
            if self._incarnation == world.incarnation(self.node_id):
                world.later(0, self.node_id, self._resume)
        self._came(piece)

    def _resume(self) -> None:
        with self._world.acting(self.node_id):
            self.client.resume()

    def _came(self, data: bytes) -> None:
        self._world.add_to_digest(data)
        self.received += data
        if self.on_data is not None:
            self.on_data()

    def hang_up(self) -> None:
        """Close the connection. The node notices as soon as it runs."""
        world, self.has_hung_up = self._world, True
        if self._incarnation == world.incarnation(self.node_id):
            world.later(0, self.node_id, self._hung_up)

    def _hung_up(self) -> None:
        self._world.conversations[self.node_id].remove(self)
        with self._world.acting(self.node_id) as node:
            node.disconnect(self.client)
