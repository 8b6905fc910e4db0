"""The state that all client connections of a node share.

Each `Connection` holds the node's one `Service`, and reaches everything else through it. `Node`
calls the methods that concern all connections at once, such as the dismissal of clients in a fault.
"""

from __future__ import annotations

from random import Random

from eraft.node.auth.authenticator import Authenticator
from eraft.node.clients.blocking.blocked_clients import BlockedClients
from eraft.node.clients.waiting_clients import WaitingClients
from eraft.node.clients.write_batches import WriteBatches
from eraft.node.commands.context import ServerContext, Usage
from eraft.node.commands.statistics import Statistics
from eraft.node.events.monitors import Monitors
from eraft.node.events.node_events import NodeEvents
from eraft.node.events.tracking.change_feed import ChangeFeed
from eraft.node.events.tracking.change_source import ChangeSource
from eraft.node.events.tracking.tracking_table import TrackingTable
from eraft.node.legacy.front_notes import FrontNotes
from eraft.node.legacy.polling import Polling
from eraft.node.relay.relays import Relays
from eraft.node.routing.masters import Masters
from eraft.node.routing.open_scans import OpenScans
from eraft.node.routing.redirects import Redirects
from eraft.node.routing.router import Router
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.session.reply_queue import ClientMemory, ReplyQueue
from eraft.node.session.session import Session
from eraft.node.tickets.front import Front
from eraft.node.tickets.ticket_server import TicketServer
from eraft.node.tickets.verdicts import OUTAGE_ERRORS, Verdicts
from eraft.node.turn import Turn
from eraft.shardkv import pubsub, scan
from eraft.shardkv.command_table.specs import COMMANDS
from eraft.shardkv.errors import CommandError


class Service:
    """The write batches, routes, limits and statistics of a node's client connections.

    `node/assembly.py` makes it, and sets the parts that are declared here.
    """

    batches: WriteBatches
    redirects: Redirects
    waiting: WaitingClients
    statistics: Statistics
    memory: ClientMemory
    masters: Masters
    scans: OpenScans
    relays: Relays
    context: ServerContext

    tracking: TrackingTable
    change_feed: ChangeFeed
    change_source: ChangeSource

    events: NodeEvents
    monitors: Monitors
    count_receivers: pubsub.CountReceivers

    blocked: BlockedClients
    verdicts: Verdicts
    front_notes: FrontNotes
    tickets: Front
    ticket_server: TicketServer
    polling: Polling

    def __init__(
        self,
        *,
        turn: Turn,
        router: Router,
        random: Random,
        authenticator: Authenticator,
        value_size_bytes: int,
    ) -> None:
        self.turn = turn
        self.router = router
        self.random = random
        self.authenticator = authenticator
        self.value_size_bytes = value_size_bytes
        self.clients: dict[int, ConnectedClient] = {}
        """The open connections by their id, the oldest first."""

    def tick_blocked(self) -> None:
        """Let one tick pass for blocked commands, as their front and as their leader."""
        self.blocked.tick(self.turn.now_s)
        self.front_notes.tick()
        self.verdicts.tick()
        self.tickets.tick()
        self.ticket_server.tick()
        self.polling.tick()

    def tick_tracking(self) -> None:
        """Let one tick pass for client-side caching."""
        self.change_source.tick()
        self.change_feed.tick()
        self.tracking.evict()

    def on_error(self, session: Session, name: bytes, reply: bytes) -> None:
        """Called with the name of a client's command, and the error that answers it."""
        self.statistics.count_error(name, reply)
        # The refused command may be the one by which a worker records its job. So this error is
        # evidence for the verdicts on recent pops.
        if reply.startswith(OUTAGE_ERRORS):
            self.tickets.graces.on_refusal()
            self.verdicts.on_error(session)

    def log_message(self, args: list[bytes], tag: bytes) -> list[bytes] | None:
        """Return the logged form of a PUBLISH for the parser, or None to take the slow path.

        See `Parser.log_message`. With many patterns, it is much work to count the receivers. So
        this stops when the turn's budget is spent.
        """
        if self.turn.answer_budget.spent:
            return None
        try:
            return pubsub.logged(COMMANDS[b"PUBLISH"], args, tag, self.count_receivers)
        except CommandError:
            return None

    def is_stalled(self, replies: ReplyQueue) -> bool:
        """Return whether a connection has no room for further replies."""
        client = self.clients.get(replies.session.id) if replies.session else None
        if client is None or replies.closed:
            return False
        memory = self.memory
        return client.output_full or (memory.scarce and not memory.admits(replies, reply=True))

    def on_pause(self) -> None:
        """Called when CLIENT PAUSE begins or ends."""
        self.waiting.route_soon()
        for client in self.clients.values():
            client.sync_session()

    def count_waits(self) -> int:
        """Return how many blocking commands of this node's clients have begun to wait."""
        return self.tickets.waiting + self.polling.waiting

    def count_blocked(self) -> int:
        """Return how many connections wait for elements, a leader or the end of a pause."""
        return self.waiting.held + self.count_waits()

    def count_keys(self) -> tuple[int, int]:
        """Return how many keys the groups led here have, and how many of these expire."""
        state_machines = [shard.state_machine for shard in self.batches.led]
        keys = scan.count(state_machines)
        return keys, min(scan.count_expiring(state_machines), keys)

    def measure(self, usage: Usage) -> None:
        """Called once a second with the process's memory and CPU time."""
        self.context.usage = usage
        self.statistics.measure(self.turn.now_s)
        idle_s = self.context.settings.idle_s
        if idle_s:
            self._close_idle(self.turn.now_s - idle_s)

    def dismiss_clients(self) -> None:
        """Close connections behind their pending replies, so that the clients try another node.

        This concerns only standalone clients, on a node that stops or has a fault. A node that
        stops finishes each pipeline first, because the client would otherwise send all of it again.
        It also waits for the end of all graces, so that workers can begin the jobs that they have
        just got, on any of their connections. In a fault, each client stays connected for as long
        as its patience lasts.
        """
        fault = self.context.availability.fault
        has_graces = bool(self.tickets.graces)
        fault_s = self.context.availability.fault_s
        impatient = [it for it in self.clients.values() if it.session.patience_s <= fault_s]
        # Workers are about to lose their connections, which is evidence for the verdicts on their
        # pops.
        if fault and any(it.session.standalone for it in impatient):
            self.tickets.graces.on_refusal()
            self.verdicts.on_dismissal()
        for client in impatient:
            has_more = has_graces or client.stopped or client.input_bytes
            if client.session.standalone and (fault or client.session.blocked or not has_more):
                client.close(fault or "this node stops")

    def close_clients(self) -> None:
        """Close all connections behind their pending replies, as the node ends."""
        self.verdicts.on_closing()
        for client in list(self.clients.values()):
            client.close("this node stops")

    def _close_idle(self, since_s: float) -> None:
        """Close the connections that have neither sent nor expected anything since then."""
        for client in list(self.clients.values()):
            if (
                client.session.active_s <= since_s
                and client.idle
                and not client.session.subscriptions
                and not client.session.monitor
            ):
                client.close("it was idle for as long as `timeout` allows")
