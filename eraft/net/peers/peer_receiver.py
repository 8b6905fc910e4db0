"""Incoming connections of other nodes, on which this node receives their frames.

A `PeerReceiver` checks the peer's HELLO, and answers with its own. It then passes each frame to the
node: common Raft messages to the fast path, and all others to `Inbound`. This node's own frames
leave on other connections (`peer_link.py`). `NodePorts` makes the one `PeerReceivers`, which holds
all these connections.

Each pair of nodes has two *channels*, the main one and one for large transfers. A *link* is the
pair of a node id and a channel. `records` is the TLS state of a connection, which encrypts and
decrypts by itself.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Iterable, Iterator
from operator import length_hint
from typing import cast

from eraft import limits
from eraft._impl import frames, tls_records
from eraft.diagnosis.faults import Code, Fault
from eraft.errors import ProtocolError
from eraft.net.limited_connections import LimitedConnections
from eraft.net.node_connection import NodeConnection, closes_on_error
from eraft.net.ports.refusal_log import RefusalLog
from eraft.net.ports.wrong_protocol import SHOWN_BYTES, in_http
from eraft.net.shell import Shell
from eraft.net.tls.remote_certificate import check_certificate
from eraft.node.inbound import FOR_CLIENTS, Inbound
from eraft.node.peers import handshake
from eraft.node.replica.fast_path import FastPath

logger = logging.getLogger("eraft.peers")

PEER_REQUESTS = 8
"""One connection gets at most this many frames handled in a round of the event loop. Raft messages
do not count."""
PEER_LASTS_S = 2.0
"""A new connection has to last this long before it replaces an open one of the same node."""
UNKNOWN_PEER_BYTES = 1 * limits.MIB
"""An unknown peer may make the node hold about this much of an incomplete frame."""
UNKNOWN_PEER_FRAMES = 256
"""How many frames of a node that is not in the config table may wait for a later round.

A new node announces each version of the table, and a busy node may read dozens of these
announcements before it learns of their sender.
"""


class PeerReceivers:
    """All connections that other nodes have made."""

    def __init__(
        self, shell: Shell, refusals: RefusalLog, on_handshake: Callable[[handshake.Hello], None]
    ) -> None:
        """`on_handshake` is called when a node has dialled this one."""
        self._shell = shell
        self.refusals = refusals
        self.on_handshake = on_handshake
        self.inbound = Inbound(shell.node)
        self.known: dict[tuple[int, int], PeerReceiver] = {}
        """By node and channel: the connections of nodes of the config table."""
        self.unknown = LimitedConnections[PeerReceiver](limits.UNKNOWN_PEERS)

    def accept(self, records: tls_records.RecordLayer | None = None) -> PeerReceiver:
        """Return the protocol of a new connection, which has `records` with TLS."""
        return PeerReceiver(self._shell, self, records)

    def abort_all(self) -> None:
        """End all connections, with the frames that wait in them."""
        for receiver in (*self.known.values(), *self.unknown):
            receiver.abort()

    def abort_silent(self) -> None:
        """End the connections of nodes that have been silent for limits.FREEZE_S.

        Such a node may be frozen. When it wakes, it could send an old batch before it notices how
        much time has passed.
        """
        since_s = self._shell.node.turn.now_s - limits.FREEZE_S
        heard = {node_id for (node_id, _), it in self.known.items() if it.heard_s > since_s}
        for (node_id, _), receiver in list(self.known.items()):
            if node_id not in heard:
                receiver.abort()


class PeerReceiver(NodeConnection, asyncio.Protocol):
    """An accepted connection: frames of one other node.

    Its peer is *unknown* until it has made the handshake as a node of the config table. Unknown
    peers are limited in number, may send little, and are closed soon if they stay silent.

    Anybody could replay a handshake. So if the node already has a connection, the new peer stays
    unknown until the old connection has ended, or the new one has lasted PEER_LASTS_S. Long frames
    wait until then, so that unknown peers hold little memory.
    """

    def __init__(
        self, shell: Shell, receivers: PeerReceivers, records: tls_records.RecordLayer | None
    ) -> None:
        super().__init__(shell)
        self._records = records
        self._reader = frames.FrameReader(limits.PEER_HANDSHAKE_BYTES)
        self._fast_path: FastPath | None = None
        """Takes most messages, once this is the connection of its node and channel."""
        self._receivers = receivers
        self._hello: handshake.Hello | None = None
        self._forget: handshake.Forget | None = None
        self._unknown = True
        self._lasts_at = 0.0
        """The time from which this connection may replace an earlier one."""
        self._first = b""
        """The first bytes, if they are not a frame."""
        self._unfinished_bytes = 0
        """An upper bound for the bytes that have arrived of an incomplete frame."""
        self._host = "?"
        self._turn = shell.node.turn
        self.opened_ms = 0
        """The wall time of the handshake, for CLUSTER LINKS; 0 before it."""
        self.heard_s = 0.0
        """When data has last arrived. `abort_silent` goes by this time."""
        self._transport: asyncio.Transport
        self._deadline: asyncio.TimerHandle

    @property
    def busy(self) -> bool:
        """Whether the peer has made the handshake."""
        return self._hello is not None

    @property
    def unsent_bytes(self) -> int:
        """The size of the write buffer."""
        return self._transport.get_write_buffer_size()

    def abort(self) -> None:
        """End the connection at once."""
        self._transport.abort()

    @closes_on_error
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._deadline = asyncio.get_running_loop().call_later(
            limits.PEER_HANDSHAKE_S, self._refuse, Fault("the handshake timed out", Code.HANDSHAKE)
        )
        self._host = (transport.get_extra_info("peername") or "?")[0]
        self._receivers.unknown.add(self)

    @closes_on_error
    def connection_lost(self, error: Exception | None) -> None:
        self._deadline.cancel()
        self._receivers.unknown.discard(self)
        if self._hello is not None and self._receivers.known.get(self._hello.link) is self:
            del self._receivers.known[self._hello.link]
        if self._forget is not None:
            self._forget()

    def close_on_error(self, error: Exception) -> None:
        if isinstance(error, ProtocolError):
            self._refuse(str(error))
        elif isinstance(error, ssl.SSLError):
            self._refuse(f"broke TLS: {error.reason}")
        else:
            super().close_on_error(error)

    def data_received(self, data: bytes) -> None:
        records = self._records
        self.heard_s = self._turn.now_s
        try:
            if records is not None:
                data = records.plaintext(data)
            # Once the peer is known, the fast path handles the first frames, and returns those that
            # are left. If none is left, the resulting output is sent without a turn.
            if self._fast_path is None:
                self._take_handshake(data)
            elif arrived := self._fast_path.take(self._reader.feed(data)):
                self._take_relayed(self._fast_path, arrived)
            else:
                self.shell.flush()
        except Exception as error:
            self.close_on_error(error)
        if records is not None and records.ended:
            self._transport.close()

    def _write(self, data: bytes) -> None:
        try:
            self._transport.write(data if self._records is None else self._records.encrypt(data))
        except ssl.SSLError:  # after an alert
            self.abort()

    def _take_relayed(self, fast_path: FastPath, arrived: list[tuple[int, bytes]]) -> None:
        """Handle frames of the relay and of events without a turn, like the requests of clients."""
        if self._hello is not None and len(arrived) <= PEER_REQUESTS:
            while arrived and arrived[0][0] in FOR_CLIENTS:
                self.shell.set_time()
                if self._transport.is_closing():  # `set_time` has detected a freeze
                    return
                self._receivers.inbound.take(self._hello.node_id, *arrived[0])
                arrived = fast_path.take(arrived[1:])
        if arrived:
            self.take(arrived)
        else:
            self.shell.on_relayed()

    def _take_handshake(self, data: bytes) -> None:
        """Take what comes before this is the connection of its node and channel."""
        try:
            arrived = self._reader.feed(data)
        except ProtocolError:
            self._first = data[:SHOWN_BYTES]
            raise
        self._unfinished_bytes = len(data) + (0 if arrived else self._unfinished_bytes)
        self.take(arrived)
        if self._unknown and self._unfinished_bytes > UNKNOWN_PEER_BYTES:
            self._wait_until_known()

    def _wait_until_known(self) -> None:
        """Read no more of a long frame until this connection may replace an earlier one."""
        self._transport.pause_reading()
        self._deadline = asyncio.get_running_loop().call_at(self._lasts_at, self._resume, iter(()))

    def take(self, arrived: Iterable[tuple[int, bytes]]) -> None:
        """Pass frames to the node. Those beyond the limit PEER_REQUESTS wait for the next round."""
        arrived = iter(arrived)
        inbound = self._receivers.inbound
        self.shell.set_time()
        # The peer may have entered the config table, or the old connection may have ended.
        if self._unknown and self._hello is not None:
            self._confirm(self._hello)
        requests = 0
        try:
            for kind, body in arrived:
                if self._hello is None:
                    self._on_hello(kind, body)
                elif self._transport.is_closing():
                    break  # the frame before has ended the connection
                else:
                    inbound.take(self._hello.node_id, kind, body)
                    if kind != frames.RAFT:
                        requests += 1
                    if requests == PEER_REQUESTS:
                        self._take_later(arrived, self._hello)
                        break
        except ProtocolError as error:
            self._refuse(str(error))
        # Schedule first. `flush` then leaves the replicas to that turn, which drains them within
        # its limits.
        self.shell.schedule_if_needed()
        self.shell.flush()

    def _take_later(self, arrived: Iterator[tuple[int, bytes]], found: handshake.Hello) -> None:
        is_known = found.node_id in self.shell.node.table.nodes
        if not is_known and length_hint(arrived) > UNKNOWN_PEER_FRAMES:
            raise ProtocolError("sent too many messages before it was registered")
        self._transport.pause_reading()
        asyncio.get_running_loop().call_soon(self._resume, arrived)

    @closes_on_error
    def _resume(self, arrived: Iterator[tuple[int, bytes]]) -> None:
        if not self._transport.is_closing():
            self._transport.resume_reading()
            self.take(arrived)

    def _on_hello(self, kind: int, body: bytes) -> None:
        node = self.shell.node
        if kind != frames.HELLO:
            raise ProtocolError(Fault(f"frame of kind {kind} before the handshake", Code.HANDSHAKE))
        found = handshake.check(body, node.identity, node.table)
        check_certificate(self._records and self._records.tls.getpeercert(), found, node)
        self._hello = found
        self.opened_ms = node.turn.wall_ms
        self._deadline.cancel()
        # The node calls `_hang_up` if a later config table no longer admits this peer.
        self._forget = node.handshakes.keep(found, self._hang_up)
        self._lasts_at = asyncio.get_running_loop().time() + PEER_LASTS_S
        self._confirm(found)
        self._write(
            handshake.encode(node.identity, found.node_id, found.channel, node.table.protocol)
        )
        self._receivers.on_handshake(found)

    def _confirm(self, found: handshake.Hello) -> None:
        """Make this the connection of its node and channel, unless another one still is."""
        known = found.node_id in self.shell.node.table.nodes
        self._reader.limit_bytes = limits.PEER_FRAME_BYTES if known else UNKNOWN_PEER_BYTES
        before = self._receivers.known.get(found.link)
        if known and (before is None or asyncio.get_running_loop().time() >= self._lasts_at):
            self._unknown = False
            self._receivers.unknown.discard(self)
            self._receivers.known[found.link] = self
            self._fast_path = self._receivers.inbound.fast_path(found.node_id)
            if before is not None:
                before.abort()

    def _hang_up(self, why: str) -> None:
        self._refuse(f"connection closed: {why}")

    @closes_on_error
    def _refuse(self, why: str) -> None:
        """Log why the connection ends, and close it. Before the handshake, tell the peer too."""
        who = "a peer" if self._hello is None else f"node {self._hello.node_id}"
        # The port is left out: it differs for each connection, so no refusal would count as
        # repeated.
        where = f"{who} at {self._host}"
        if self._receivers.refusals.should_log(where, why, asyncio.get_running_loop().time()):
            logger.warning("%s: %s", where, why)
        if self._hello is None:
            of_http = in_http(self._first, "this port is for the other nodes of the cluster")
            self._write(of_http or handshake.refusal(why))
        self._transport.close()
