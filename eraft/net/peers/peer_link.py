"""Outgoing connections to the other nodes.

Every node dials every other one twice: for the main channel, and for the bulk channel of large
transfers. A node sends frames only on the connections that it has dialled, and receives them only
on those that it has accepted (`peer_receiver.py`). The exception is the handshake, in which both
sides send a HELLO frame.

`PeerLinks` keeps a `PeerLink` for each channel to each node of the config table. The shell sends
the node's frames through it. Frames are dropped while a link is down.

A link has two ways to send. Its *wire* writes directly to the socket, and the thread that writes
the log may use it too, for acknowledgements. What the wire cannot send at once goes through the
buffer of the asyncio transport.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import ssl
from collections import deque
from typing import TYPE_CHECKING, cast

from eraft import limits
from eraft._impl import frames, tls_records, wal_writer
from eraft.diagnosis.faults import Code, Fault
from eraft.errors import ProtocolError
from eraft.net.node_connection import NodeConnection, closes_on_error
from eraft.net.peers.dialler import Dialler
from eraft.net.ports.advertised import reason
from eraft.net.shell import Shell
from eraft.net.tls.remote_certificate import check_certificate
from eraft.node.peers import addresses, handshake
from eraft.types import NodeAddress, split_address

if TYPE_CHECKING:
    from eraft.net.tls.certificates import Certificates

logger = logging.getLogger("eraft.peers")

DIAL_HANDSHAKE_S = 10.0
"""The dialled node has this long to send its HELLO. It may be busy."""
PEER_UNACKED_S = 3.0
"""The kernel ends a connection whose data has not been acknowledged for this long."""


class PeerLink(NodeConnection, asyncio.Protocol):
    """The dialled connection of one channel to one node; dials again whenever it breaks."""

    def __init__(
        self, shell: Shell, certificates: Certificates | None, node_id: int, channel: int
    ) -> None:
        super().__init__(shell)
        self._certificates = certificates
        self._node_id = node_id
        self._channel = channel
        self._diallers: dict[str, Dialler] = {}
        """A dialler for each address at which the node may be."""
        self._failures = 0
        """The number of failed dials since the last connection. It selects the next address."""
        self._transport: asyncio.Transport | None = None
        self._wire: wal_writer.Wire | None = None
        """Sends frames directly on the socket while the transport has nothing buffered."""
        self._records: tls_records.RecordLayer | None = None
        """The TLS record layer, None without TLS. The link encrypts by itself above a plain
        transport, so that the wire can bypass that transport."""
        self._reader = frames.FrameReader(limits.PEER_HANDSHAKE_BYTES)
        self._lost = asyncio.Event()
        self._reasons: deque[str] = deque(maxlen=addresses.CANDIDATES)
        """The last reasons that were logged."""
        self._quiet_until_s = asyncio.get_running_loop().time() + limits.START_QUIET_S
        """Nodes start one after the other, so a closed port is no fault at first."""
        self._forget: handshake.Forget | None = None
        """Makes the node forget this connection's handshake. It is set from the handshake until the
        node knows that the connection is lost, so it also says whether the link is up."""
        self._dial_now = asyncio.Event()
        self._tls_reversed = False
        """Whether to do the opposite of what the config table says about the node's TLS. The table
        may be outdated, so this flips each time that all addresses have failed."""
        self.opened_ms = 0
        """The wall time of the handshake, for CLUSTER LINKS. It is 0 while the link is down, and
        on the bulk channel."""
        self._unanswered = False
        """Whether a TLS connection awaits the peer's HELLO. If it ends in that state, and this node
        has not hung up, the peer has probably refused this node's certificate."""
        self._task = asyncio.get_running_loop().create_task(self._keep_connected())

    @property
    def unsent_bytes(self) -> int:
        """The size of the write buffer."""
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    def send(self, data: list[bytes]) -> None:
        """Send frames, or drop them if the link is down or the peer does not keep up."""
        # This does what `closes_on_error` does, without the cost of its wrapper.
        try:
            transport = self._transport
            wire = self._wire
            # `_forget` is set while the link is up. `post` returns False if it has left the frames
            # to the transport.
            if transport and wire and self._forget and not wire.post(data):
                self._queue(transport, wire, data)
        except Exception as error:
            self.close_on_error(error)

    def _queue(
        self, transport: asyncio.Transport, wire: wal_writer.Wire, data: list[bytes]
    ) -> None:
        """Send frames through the transport. `hold` keeps the log writer from overtaking them."""
        if transport.get_write_buffer_size() > limits.PEER_OUTPUT_BYTES:
            logger.warning("node %d reads too slowly: reconnecting", self._node_id)
            transport.abort()
        else:
            wire.hold()
            transport.writelines(self._encrypted(data))

    def _encrypted(self, data: list[bytes]) -> list[bytes]:
        return data if self._records is None else [self._records.encrypt(b"".join(data))]

    def dial_now(self) -> None:
        """Dial without further delay if there is no connection: the node is up."""
        self._dial_now.set()

    def close(self) -> None:
        """End the link for good."""
        self._task.cancel()
        for dialler in self._diallers.values():
            dialler.close()
        self.abort()

    def abort(self) -> None:
        """End the connection by this node's own decision; it is dialled again."""
        self._unanswered = False
        self._drop()

    async def _keep_connected(self) -> None:
        delay_s = limits.DIAL_FIRST_DELAY_S
        while (node := self.shell.node.table.nodes.get(self._node_id)) is not None:
            self._lost.clear()
            self._dial_now.clear()
            try:
                await self._connect(node)
            except Exception as error:  # whatever it is, this node has to go on dialling
                self.close_on_error(error)
            # If the link was up, it is lost now. Otherwise this dial has failed.
            if self._forget is not None:
                delay_s = limits.DIAL_FIRST_DELAY_S
                self._failures = 0
                self._down()
            else:
                self._failures += 1
                if self._failures % max(len(self._diallers), 1) == 0:
                    self._tls_reversed = not self._tls_reversed
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._dial_now.wait(), delay_s)
            delay_s = min(2 * delay_s, limits.DIAL_LAST_DELAY_S)

    def _context(self, node: NodeAddress) -> ssl.SSLContext | None:
        """Return the TLS context to dial with, None to dial without TLS.

        While a cluster changes to TLS, some nodes speak it and others do not.
        """
        certificates = self._certificates
        if certificates is None:
            return None
        wanted = self.shell.node.options.tls_only or node.encrypts != self._tls_reversed
        return certificates.dialling if wanted else None

    def _next_address(self) -> str:
        """Return the address to dial. Each failure leads to the next one.

        The candidates are the address in the config table, the one that the node itself has named,
        and the one in the setting `peers_at`.
        """
        node = self.shell.node
        node_id = self._node_id
        told = node.peers[node_id].address
        listed = node.options.peers_at
        found = addresses.candidates(node_id, node.table, told, listed)
        for address in self._diallers.keys() - found:
            self._diallers.pop(address).close()
        self._diallers |= {it: Dialler(it) for it in found if it not in self._diallers}
        return found[self._failures % len(found)]

    async def _connect(self, node: NodeAddress) -> None:
        """Dial once, and return when that has failed or the connection is lost."""
        address = self._next_address()
        host = split_address(address)[0]
        try:
            await self._diallers[address].connect(self._protocol, self._context(node))
        except (OSError, UnicodeError) as error:
            is_early = asyncio.get_running_loop().time() < self._quiet_until_s
            if is_early and isinstance(error, ConnectionRefusedError) and not self._reasons:
                return
            of_tls = isinstance(error, ssl.SSLError)
            why = str(error) if of_tls else reason(error, host)
            code = Code.CERTIFICATE if isinstance(error, ssl.SSLCertVerificationError) else Code.TLS
            self._report(Fault(f"cannot be reached at {address}: {why}", code), is_refusal=of_tls)
        else:
            deadline = asyncio.get_running_loop().call_later(
                DIAL_HANDSHAKE_S, self._expect_handshake, address
            )
            try:
                await self._lost.wait()
            finally:
                deadline.cancel()
            # A peer refuses a certificate only after this side has finished the TLS handshake.
            if self._unanswered:
                why = f"hung up at {address}: it may not accept this node's certificate"
                self._report(Fault(why, Code.CERTIFICATE))

    def _protocol(self, records: tls_records.RecordLayer | None) -> PeerLink:
        self._records = records
        return self

    def _expect_handshake(self, address: str) -> None:
        """Hang up if no HELLO came from that address: the node may have moved to another one."""
        if self._forget is None:
            self._hang_up(f"did not complete the handshake at {address}")

    def _report(self, why: str, *, is_refusal: bool = True) -> None:
        """Note why there is no connection, and log it once for each reason.

        With `is_refusal`, the reason is also kept as the one for which the handshake fails. A node
        that merely cannot be reached has none.
        """
        if self._channel == handshake.MAIN:
            self.shell.node.peers[self._node_id].refusal = why if is_refusal else ""
        if why not in self._reasons:
            self._reasons.append(why)
            subject = f"node {self._node_id} "  # some reasons begin with it
            logger.warning("%s%s", subject, why.removeprefix(subject))

    @closes_on_error
    def _down(self) -> None:
        self._forget = None
        if self._channel == handshake.MAIN:
            level = logging.INFO if self.shell.node.leadership.leaving else logging.WARNING
            logger.log(level, "node %d: connection lost", self._node_id)
            self.shell.set_time()
            self.shell.node.on_peer_down(self._node_id)
            self.shell.schedule()

    # From the event loop

    @closes_on_error
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._unanswered = self._records is not None
        # After a network cut, the kernel retransmits at ever longer intervals, up to minutes. This
        # timeout ends the connection instead, so that the link dials again.
        connected = self._transport.get_extra_info("socket")
        connected.setsockopt(
            socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(PEER_UNACKED_S * 1000)
        )
        self._wire = wal_writer.Wire(connected.fileno(), self, transport, self._records)
        self._reader = frames.FrameReader(limits.PEER_HANDSHAKE_BYTES)
        node = self.shell.node
        hello = handshake.encode(node.identity, self._node_id, self._channel, node.table.protocol)
        self._transport.writelines(self._encrypted([hello]))

    @closes_on_error
    def data_received(self, data: bytes) -> None:
        """Called with the peer's HELLO; nothing else comes on this connection."""
        node = self.shell.node
        records = self._records
        try:
            if records is not None and self._wire is not None:
                self._wire.hold()  # one thread at a time may use the record layer
                data = records.plaintext(data)
            for kind, body in self._reader.feed(data):
                if kind != frames.HELLO or self._forget is not None:
                    raise ProtocolError(f"sent an unexpected frame of kind {kind}")
                found = handshake.check(body, node.identity, node.table)
                check_certificate(records and records.tls.getpeercert(), found, node)
                if found.node_id != self._node_id:
                    raise ProtocolError(f"answers as node {found.node_id}")
                self._up(found)
        except ProtocolError as error:
            self._hang_up(str(error))
        except ssl.SSLError:
            self._drop()
        if records is not None and records.ended:
            self._drop()

    def _drop(self) -> None:
        """End the connection. Unlike `abort`, this leaves `_unanswered` set, to blame the peer."""
        if self._transport is not None:
            self._transport.abort()

    def _hang_up(self, why: str) -> None:
        self._report(why)
        self.abort()

    def _up(self, found: handshake.Hello) -> None:
        # The node calls `_hang_up` if a later config table no longer admits this peer.
        self._forget = self.shell.node.handshakes.keep(found, self._hang_up)
        self._unanswered = False
        self._reasons.clear()
        if self._channel == handshake.MAIN:
            logger.info("node %d: connected", self._node_id)
            if self._wire is not None:
                self.shell.wires[self._node_id] = self._wire
            self.shell.node.peers[self._node_id].refusal = ""
            self.shell.set_time()
            self.opened_ms = self.shell.node.turn.wall_ms
            self.shell.node.on_peer_up(self._node_id)
            self.shell.schedule()

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        if self._wire is not None:
            if self.shell.wires.get(self._node_id) is self._wire:
                del self.shell.wires[self._node_id]
            self._wire.close()
            self._wire = None
        self.opened_ms = 0
        if self._forget is not None:
            self._forget()
        self._lost.set()


class PeerLinks:
    """The connections to all nodes of the config table, one for each channel."""

    def __init__(self, shell: Shell, certificates: Certificates | None) -> None:
        self._shell = shell
        self._certificates = certificates
        self.links: dict[tuple[int, int], PeerLink] = {}
        """By node and channel."""

    def follow_table(self) -> None:
        """Make and end links so that there are those to each node of the config table."""
        node = self._shell.node
        wanted = set(node.table.nodes) - {node.node_id}
        for node_id, channel in list(self.links):
            if node_id not in wanted:
                self.links.pop((node_id, channel)).close()
        for node_id in sorted(wanted):
            for channel in (handshake.MAIN, handshake.BULK):
                if (node_id, channel) not in self.links:
                    link = PeerLink(self._shell, self._certificates, node_id, channel)
                    self.links[node_id, channel] = link

    def send(self, channel: int, by_node: dict[int, list[bytes]]) -> None:
        """Send each node its frames; a node that is not in the table yet has no link."""
        for node_id, data in by_node.items():
            link = self.links.get((node_id, channel))
            if link is not None:
                link.send(data)

    def on_handshake(self, found: handshake.Hello) -> None:
        """Called when a node has dialled this one: dial it at once, as it is there again."""
        link = self.links.get(found.link)
        if link is not None:
            link.dial_now()

    def close(self) -> None:
        """End all links for good."""
        for link in self.links.values():
            link.close()
