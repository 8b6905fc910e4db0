"""Connections between nodes. They deliver data complete and in order until they break.

Data in flight is lost when a connection breaks. As in `eraft.net.peers` every node dials every
other one twice, and sends only on the connections that it dialled. Under some conditions frames of
Raft messages, batches and tickets are also lost, duplicated or late: none may rely on connections.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from eraft import limits
from eraft._impl import frames
from eraft.errors import ProtocolError
from eraft.net.peers.peer_link import PEER_UNACKED_S
from eraft.node.peers import handshake
from eraft.node.peers.handshake import Forget

if TYPE_CHECKING:
    from tests.sim.world import World

CHANNELS = (handshake.MAIN, handshake.BULK)
KIND_OFFSET = frames.FRAME_HEADER_BYTES
UNRELIABLE = frozenset(
    (frames.RAFT, frames.RELAY, frames.RELAYED, frames.FOLLOW, frames.EVENTS, frames.CHANNELS)
) | {frames.NEXT_PIECE, frames.TICKETS, frames.TICKETED, frames.TRACK, frames.CHANGES}
"""The kinds of frames that may be lost, doubled or late on a sound connection."""
ASKED_AGAIN_US = (1_000, 15_000_000)
UNACKED_US = int(PEER_UNACKED_S * 1e6)


class Link:
    """A dialled connection. `epoch` counts how often it was made and ended."""

    __slots__ = (
        *("channel", "dialling", "epoch", "held", "kept", "last_us", "reader", "sender", "stores"),
        *("to", "up"),
    )

    def __init__(self, sender: int, to: int, channel: int) -> None:
        self.sender = sender
        self.to = to
        self.channel = channel
        self.up = False
        self.dialling = False
        self.epoch = 0
        self.last_us = 0
        self.held: list[bytes] = []
        self.reader = frames.FrameReader(limits.PEER_FRAME_BYTES)
        self.kept: list[Forget] = []
        """What both ends have to forget about each other when the connection ends."""
        self.stores = ("", "")
        """The store ids of both ends when the connection was made."""

    def end(self) -> None:
        """End the connection. Data in flight is lost."""
        self.up = False
        self.epoch += 1
        for forget in self.kept:
            forget()
        self.kept.clear()


def _whole(pieces: list[bytes]) -> list[bytes]:
    """Join the pieces of frames to whole frames."""
    found: list[bytes] = []
    missing_bytes = 0
    for piece in pieces:
        if missing_bytes:
            found[-1] += piece
        else:
            found.append(piece)
            missing_bytes = frames.FRAME_HEADER_BYTES + int.from_bytes(piece[:4], "little")
        missing_bytes -= len(piece)
    return found


class Network:
    """All links of a world, and their faults, which are separate for each direction."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.links: dict[tuple[int, int, int], Link] = {}
        self.blocked: dict[tuple[int, int], int] = {}
        """Blocked directions (sender, receiver), each with the number of its block."""
        self._blocks = 0
        self.sent_bytes = 0
        self.filter: Callable[[int, int, bytes], bool] | None = None
        """Called with the sender, the receiver and each frame. Returns whether that passes."""

    # Traffic

    def send(self, sender: int, to: int, channel: int, data: list[bytes]) -> None:
        """Send the frames of one turn, some of them in pieces."""
        link = self.links.get((sender, to, channel))
        if link is None or not link.up:
            return
        data = _whole(data)
        if self.filter is not None:
            data = [frame for frame in data if self.filter(sender, to, frame)]
        conditions = self._world.conditions
        if conditions.drop or conditions.duplicate or conditions.late:
            data = [frame for frame in data if self._passes(link, frame)]
        if conditions.asked_twice:
            for frame in data:
                self._ask_again(link, frame)
        if data:
            self._send(link, data[0] if len(data) == 1 else b"".join(data))

    def _passes(self, link: Link, frame: bytes) -> bool:
        """Whether a frame takes the usual way. A late or a second copy goes by itself."""
        if frame[KIND_OFFSET] not in UNRELIABLE:
            return True
        world, conditions = self._world, self._world.conditions
        chance = world.rng.random()
        if chance < conditions.drop:
            return False
        chance -= conditions.drop
        if chance < conditions.late + conditions.duplicate:
            delay_us = world.rng.within(conditions.late_us)
            self.stray(delay_us, link.sender, link.to, frame)
        return chance >= conditions.late

    def _ask_again(self, link: Link, frame: bytes) -> None:
        """Maybe deliver a request to the metaserver again, long after it was answered."""
        world = self._world
        chance = world.conditions.asked_twice
        if frame[KIND_OFFSET] == frames.META_REQUEST and world.rng.random() < chance:
            delay_us = world.rng.within(ASKED_AGAIN_US)
            self.stray(delay_us, link.sender, link.to, frame)

    def _send(self, link: Link, data: bytes) -> None:
        self.sent_bytes += len(data)
        if (link.sender, link.to) in self.blocked:
            link.held.append(data)
            return
        world, conditions = self._world, self._world.conditions
        delay_us = world.rng.within(conditions.network_us)
        if conditions.spike_chance and world.rng.random() < conditions.spike_chance:
            delay_us += world.rng.within(conditions.spike_us)
        link.last_us = max(link.last_us, world.now_us + delay_us)
        world.later(link.last_us - world.now_us, link.to, self._arrive, link, link.epoch, data)

    def _arrive(self, link: Link, epoch: int, data: bytes) -> None:
        if epoch != link.epoch:
            return
        if (link.sender, link.to) in self.blocked:
            link.held.append(data)
            return
        self._world.checks.members.connected(link.sender, link.to, link.stores)
        with self._world.acting(link.to):
            for kind, body in self._take_shortly(link.to, link.sender, link.reader.feed(data)):
                if epoch != link.epoch:
                    break  # the node has refused its peer because of the frame before
                self._world.inbounds[link.to].take(link.sender, kind, body)

    def stray(self, delay_us: int, sender: int, to: int, frame: bytes) -> None:
        """Deliver a frame outside of any connection, unless its receiver stops before."""
        self._world.later(delay_us, to, self._stray, sender, to, frame)

    def _stray(self, sender: int, to: int, frame: bytes) -> None:
        if (sender, to) not in self.blocked:
            reader = frames.FrameReader(limits.PEER_FRAME_BYTES)
            with self._world.acting(to):
                for kind, body in self._take_shortly(to, sender, reader.feed(frame)):
                    self._world.inbounds[to].take(sender, kind, body)

    def _take_shortly(
        self, to: int, sender: int, arrived: list[tuple[int, bytes]]
    ) -> list[tuple[int, bytes]]:
        """Let the fast path take the frames that it can take, mostly. Return the others."""
        world = self._world
        for _, body in arrived:
            world.add_to_digest(body)
        conditions = world.conditions
        if to in conditions.only_slow_path or world.rng.random() >= conditions.fast_path:
            return arrived
        return world.inbounds[to].fast_path(sender).take(arrived)

    # Connections

    def dial(self, sender: int) -> None:
        """Dial the nodes of the sender's config table that it is not connected to."""
        world = self._world
        for to in sorted(world.nodes[sender].table.nodes):
            for channel in CHANNELS if to != sender else ():
                link = self.links.get((sender, to, channel))
                if link is None:
                    link = self.links[sender, to, channel] = Link(sender, to, channel)
                if not link.up and not link.dialling:
                    link.dialling = True
                    delay_us = world.rng.within(world.conditions.dial_us)
                    world.later(delay_us, sender, self._dialled, link)

    def hang_up(self, sender: int) -> None:
        """End a node's connections to nodes that are no longer in its config table."""
        nodes = self._world.nodes[sender].table.nodes
        for link in self.links.values():
            if link.sender == sender and link.up and link.to not in nodes:
                link.end()

    def _hung_up(self, link: Link, why: str) -> None:
        """Called when one end refuses the other one."""
        world = self._world
        world.trace(f"the connection from node {link.sender} to node {link.to} is closed: {why}")
        noticed = link.up and link.sender in world.nodes
        link.end()
        if noticed:
            link.dialling = True
            delay_us = world.rng.within(world.conditions.notice_us)
            world.later(delay_us, link.sender, self._lost, link.sender, link.to, [link])

    def dial_all(self) -> None:
        """Let all nodes dial again, as a change may let them connect now."""
        for sender in list(self._world.nodes):
            self.dial(sender)

    def _dialled(self, link: Link) -> None:
        link.dialling = False
        world = self._world
        a, b = link.sender, link.to
        if link.up or b not in world.nodes or b in world.paused:
            return
        if (a, b) in self.blocked or (b, a) in self.blocked:
            return
        accepted = []
        try:
            for sender_id, receiver_id in ((a, b), (b, a)):
                hello = handshake.encode(
                    world.disks[sender_id].identity, receiver_id, link.channel, 1
                )
                ((_, body),) = frames.FrameReader(limits.PEER_HANDSHAKE_BYTES).feed(hello)
                node = world.nodes[receiver_id]
                found = handshake.check(body, node.identity, node.table)
                accepted.append((node.handshakes, found))
        except ProtocolError as error:
            world.trace(f"node {a} cannot connect to node {b}: {error}")
            return
        link.end()
        link.up = True
        hang_up = partial(self._hung_up, link)
        link.kept = [handshakes.keep(found, hang_up) for handshakes, found in accepted]
        link.stores = (world.disks[a].identity.store_id, world.disks[b].identity.store_id)
        world.checks.members.connected(a, b, link.stores)
        link.last_us = 0
        link.held.clear()
        link.reader = frames.FrameReader(limits.PEER_FRAME_BYTES)
        if link.channel == handshake.MAIN:
            with world.acting(a) as node:
                node.on_peer_up(b)

    def cut(self, a: int, b: int) -> None:
        """Block both directions between two nodes, and break their connections."""
        self.block(a, b)
        self.block(b, a)
        self.break_links(a, b)

    def block(self, sender: int, to: int) -> None:
        """Block one direction. The connections break only after TCP's timeout."""
        self._blocks += 1
        self.blocked[sender, to] = self._blocks
        self._world.later(UNACKED_US, 0, self._give_up, sender, to, self._blocks)

    def _give_up(self, sender: int, to: int, block: int) -> None:
        """Called when TCP's timeout is over: data stayed unacknowledged for too long."""
        if self.blocked.get((sender, to)) == block:
            self.break_links(sender, to)

    def unblock(self, sender: int, to: int) -> None:
        """End a block. Data sent meanwhile arrives now, if the connection still exists."""
        self.blocked.pop((sender, to), None)
        for channel in CHANNELS:
            link = self.links.get((sender, to, channel))
            if link is not None and link.up:
                held, link.held = link.held, []
                for data in held:
                    self._send(link, data)

    def heal(self) -> None:
        """End all blocks."""
        for sender, to in list(self.blocked):
            self.unblock(sender, to)
        self.dial_all()

    def break_links(self, a: int, b: int) -> None:
        """Break the connections between two nodes. Data in flight is lost."""
        for sender, to in ((a, b), (b, a)):
            self._end(sender, to)
        self.dial_all()

    def _end(self, sender: int, to: int) -> None:
        """End the sender's connections to a node. The sender dials again once it has noticed."""
        world = self._world
        ended = []
        for channel in CHANNELS:
            link = self.links.get((sender, to, channel))
            if link is not None and link.up:
                link.end()
                link.dialling = True
                ended.append(link)
        if ended and sender in world.nodes:
            delay_us = world.rng.within(world.conditions.notice_us)
            if delay_us or sender in world.paused:
                world.later(delay_us, sender, self._lost, sender, to, ended)
            else:
                self._lost(sender, to, ended)

    def _lost(self, sender: int, to: int, ended: list[Link]) -> None:
        for link in ended:
            link.dialling = False
            # A node is not told of broken links to nodes that have left its config table.
            if link.channel == handshake.MAIN and to in self._world.nodes[sender].table.nodes:
                with self._world.acting(sender) as node:
                    node.on_peer_down(to)
        self.dial(sender)

    def crashed(self, node_id: int) -> None:
        """Called when a node has stopped. Data that it had sent may still arrive."""
        world = self._world
        for link in self.links.values():
            if link.sender == node_id:
                link.up = link.dialling = False
                if not world.conditions.notice_us[1] or world.rng.random() < 0.5:
                    link.end()
        for other in list(world.nodes):
            self._end(other, node_id)
