"""The state that all client connections of a node share."""

from __future__ import annotations

from collections import Counter

from eraft._impl import frames
from eraft.metaserver.cluster_settings import Redeliver
from eraft.node.clients.blocking.blocked_clients import BlockedClients
from eraft.node.clients.waiting_clients import WaitingClients
from eraft.node.clients.write_batches import WriteBatches
from eraft.node.commands.context import ServerContext, Usage
from eraft.node.commands.statistics import Statistics
from eraft.node.events.monitors import Monitors
from eraft.node.events.node_events import NodeEvents
from eraft.node.events.slow_subscribers import SlowSubscribers
from eraft.node.events.tracking.change_feed import ChangeFeed
from eraft.node.events.tracking.change_source import ChangeSource
from eraft.node.events.tracking.tracking_table import TrackingTable
from eraft.node.legacy.front_notes import FrontNotes
from eraft.node.legacy.polling import Polling
from eraft.node.peers.channel import Channel
from eraft.node.relay.relays import Relays
from eraft.node.routing.availability import Availability
from eraft.node.routing.master_choice import MasterChoice
from eraft.node.routing.masters import Masters
from eraft.node.routing.open_scans import OpenScans
from eraft.node.routing.redirects import Redirects
from eraft.node.routing.router import Router
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.session.reply_queue import ClientMemory, ReplyQueue
from eraft.node.session.session import Session
from eraft.node.shards.shard_base import ShardHost
from eraft.node.tickets.front import Front
from eraft.node.tickets.graces import Graces
from eraft.node.tickets.ticket_server import TicketServer
from eraft.node.tickets.verdicts import OUTAGE_ERRORS, Verdicts
from eraft.shardkv import pubsub, scan
from eraft.shardkv.command_table.specs import COMMANDS
from eraft.shardkv.errors import CommandError

_NEVER = Redeliver.NEVER  # the members of an enum are slow to look up


class Service:
    """The write batches, routes, limits and statistics of a node's client connections."""

    def __init__(
        self,
        host: ShardHost,
        router: Router,
        counters: Counter[str],
        *,
        relays: Relays,
        availability: Availability,
        master_choice: MasterChoice,
        client_address: str,
        cluster_id: str,
        pid: int,
    ) -> None:
        options = host.options
        self.turn = turn = host.turn
        self.router = router
        self.random = random = host.random
        self.authenticator = authenticator = host.authenticator
        self.value_size_bytes = options.value_size_bytes
        self.batches = WriteBatches()
        self.redirects = Redirects(router)
        self.waiting = WaitingClients(turn, router, self.batches, self.redirects)
        self.blocked = BlockedClients()
        self.statistics = Statistics(turn.counts, counters)
        self.memory = ClientMemory(
            options.client_memory_bytes, lambda: counters.update(evicted_clients=1)
        )
        self.clients: dict[int, ConnectedClient] = {}
        """By id, oldest first."""
        self.masters = Masters(router, self.clients)
        self.scans = OpenScans()
        slow = SlowSubscribers(turn, self.memory, lambda: self.context.settings.subscriber_limits)
        self._init_tracking(relays.channel, slow)
        self.context: ServerContext = ServerContext(
            turn,
            router,
            options,
            client_address,
            host.outbox,
            master_choice,
            authenticator=authenticator,
            availability=availability,
            random=random,
            cluster_id=cluster_id,
            pid=pid,
            clients=self.clients,
            memory=self.memory,
            statistics=self.statistics,
            tracking=self.tracking,
            change_feed=self._change_feed,
            count_blocked=lambda: self.waiting.held + self.count_waits(),
            count_keys=self._count_keys,
        )
        self.context.pause.on_change = self._on_pause
        subscriber_counts = self.context.subscriber_counts
        self.events = NodeEvents(
            turn, router, random, host.peers, relays.channel, subscriber_counts, slow
        )
        self.events.fetcher.on_begun = self.waiting.route_soon
        self.context.master.announcers += (
            self.events.delivery.announce,
            self.events.sentinel_delivery.announce,
        )
        self.monitors = Monitors(turn, router, relays.channel, self.clients, slow)
        self.count_receivers = subscriber_counts.receivers
        self.relays = relays
        relays.is_stalled = self.is_stalled
        relays.on_batch_drained = self.waiting.on_batch_drained
        self._init_blocking(availability)

    def _init_tracking(self, channel: Channel, slow: SlowSubscribers) -> None:
        """Make the parts of tracking. They reach this node's own replicas by frames too."""
        turn, router, sender = self.turn, self.router, channel.sender
        table = TrackingTable(self.clients, slow, lambda: self.context.settings.tracked_keys)
        self.tracking = table
        self._change_feed = ChangeFeed(turn, router, table, sender(frames.TRACK))
        self._change_source = ChangeSource(turn, router, self.random, sender(frames.CHANGES))
        channel.handlers[frames.TRACK] = self._change_source.on_track
        channel.handlers[frames.CHANGES] = self._change_feed.on_changes

    def _init_blocking(self, availability: Availability) -> None:
        turn, router, relays, context = self.turn, self.router, self.relays, self.context
        has_starved = self.waiting.has_starved
        self._verdicts = Verdicts(turn, router, relays, availability, context.pause, has_starved)

        def confirms_first() -> bool:
            return context.redeliver is _NEVER

        self.front_notes = FrontNotes(router, relays, availability, confirms_first)
        graces = Graces(turn, self.clients, self._verdicts.give, self.front_notes.expect)
        self.tickets = Front(router, relays, graces, confirms_first)
        self.ticket_server = TicketServer(
            turn,
            router,
            self.tickets.channel,
            self.tickets.looks_after,
            availability.is_connected,
            self.waiting.wait_for_batch,
        )
        self.polling = Polling(router, relays, context.pause.stops)
        context.count_tickets = self.ticket_server.count

    def tick_blocked(self) -> None:
        """Let one tick pass for blocked commands, as their front and as their leader."""
        self.blocked.tick(self.turn.now_s)
        self.front_notes.tick()
        self._verdicts.tick()
        self.tickets.tick()
        self.ticket_server.tick()
        self.polling.tick()

    def tick_tracking(self) -> None:
        """Let one tick pass for client-side caching."""
        self._change_source.tick()
        self._change_feed.tick()
        self.tracking.evict()

    def on_error(self, session: Session, name: bytes, reply: bytes) -> None:
        """Called with the name of a client's command, and the error that answers it."""
        self.statistics.count_error(name, reply)
        if reply.startswith(OUTAGE_ERRORS):
            self.tickets.graces.on_refusal()
            self._verdicts.on_error(session)

    def log_message(self, args: list[bytes], tag: bytes) -> list[bytes] | None:
        """See `Parser.log_message`. Patterns can make it much work to count the receivers."""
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

    def _on_pause(self) -> None:
        self.waiting.route_soon()
        for client in self.clients.values():
            client.sync_session()

    def count_waits(self) -> int:
        """Return how many blocking commands of this node's clients have begun to wait."""
        return self.tickets.waiting + self.polling.waiting

    def _count_keys(self) -> tuple[int, int]:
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

        A node that stops finishes each pipeline first: the client would send all of it again. It
        also lets workers begin the jobs that they have just got, on any of their connections.
        In a fault, each client stays for its patience.
        """
        fault, has_graces = self.context.availability.fault, bool(self.tickets.graces)
        fault_s = self.context.availability.fault_s
        impatient = [it for it in self.clients.values() if it.session.patience_s <= fault_s]
        if fault and any(it.session.standalone for it in impatient):
            self.tickets.graces.on_refusal()
            self._verdicts.on_dismissal()
        for client in impatient:
            has_more = has_graces or client.stopped or client.input_bytes
            if client.session.standalone and (fault or client.session.blocked or not has_more):
                client.close(fault or "this node stops")

    def close_clients(self) -> None:
        """Close all connections behind their pending replies, as the node ends."""
        self._verdicts.on_closing()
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
