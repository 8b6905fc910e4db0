"""The assembly of a node: the one place that makes its parts, and connects them.

The shell (`net/server.py`) and the simulator call `assemble`. Each part gets all that it needs as
arguments of its constructor. Where a part has to call one that is made after it, it gets a function
that looks that part up in `node` at each call. So the lambdas and partials of this file show the
cycles between the parts, which the layers of the imports do not.

There are two exceptions. A part that receives messages registers with its channel by itself. And
the layers above the node set their functions in `observers.py`.
"""

# A lambda here delays the lookup of a part that does not exist yet, so none is unnecessary.
# ruff: noqa: PLW0108

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from random import Random

from eraft._impl import frames
from eraft.errors import LogCorrupt
from eraft.metaserver.cluster_settings import Redeliver
from eraft.metaserver.initial_table import bootstrap_table
from eraft.metaserver.table import ConfigTable
from eraft.node import cluster_events
from eraft.node.auth.authenticator import Authenticator
from eraft.node.auth.tls_expiry import Expiry
from eraft.node.clients.blocking.blocked_clients import BlockedClients
from eraft.node.clients.service import Service
from eraft.node.clients.waiting_clients import WaitingClients
from eraft.node.clients.write_batches import WriteBatches
from eraft.node.commands.command_times import CommandTimes
from eraft.node.commands.context import ServerContext
from eraft.node.commands.persistence import Persistence
from eraft.node.commands.settings import Settings
from eraft.node.commands.statistics import Statistics
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.disk.disk_speed import DiskSpeed
from eraft.node.disk.flushing import Flushing
from eraft.node.disk.generations import Generations
from eraft.node.disk.journal import Journal
from eraft.node.disk.log_space import LogSpace
from eraft.node.disk.pins import Pins
from eraft.node.disk.prefetching import Prefetching
from eraft.node.disk.residency import Residencies
from eraft.node.disk.throttle import Throttle
from eraft.node.disk.writing import Writing
from eraft.node.events.monitors import Monitors
from eraft.node.events.node_events import NodeEvents
from eraft.node.events.slow_subscribers import SlowSubscribers
from eraft.node.events.subscriber_counts import SubscriberCounts
from eraft.node.events.tracking.change_feed import ChangeFeed
from eraft.node.events.tracking.change_source import ChangeSource
from eraft.node.events.tracking.tracking_table import TrackingTable
from eraft.node.legacy.front_notes import FrontNotes
from eraft.node.legacy.polling import Polling
from eraft.node.moves.mover import Mover
from eraft.node.moves.planner import Planner
from eraft.node.node import Node
from eraft.node.options import NodeOptions
from eraft.node.peers.channel import Channel
from eraft.node.peers.client_broadcast import ClientBroadcast
from eraft.node.peers.gossip import Gossip
from eraft.node.peers.handshake import Handshakes
from eraft.node.peers.known import Peers
from eraft.node.peers.link_health import LinkHealth
from eraft.node.peers.node_load import LoadMeter
from eraft.node.peers.outbox import Outbox
from eraft.node.placement.leadership import Leadership
from eraft.node.placement.placement import Placement
from eraft.node.placement.reconcile import Reconcilers
from eraft.node.placement.replenisher import Replenisher
from eraft.node.relay.relays import Relays
from eraft.node.relay.starts import Start
from eraft.node.relay_leader.batch_server import BatchServer
from eraft.node.relay_leader.context import LeaderContext
from eraft.node.replica.disk_space import DiskSpace
from eraft.node.replica.lease_switch import LeaseSwitch
from eraft.node.replica.replica import Replica
from eraft.node.replica.replica_host import StoredReplica
from eraft.node.replica.snapshots.receiving import SnapshotReceiver
from eraft.node.replica.snapshots.sending import SnapshotSender
from eraft.node.replica_events import ReplicaEvents
from eraft.node.routing.availability import Availability
from eraft.node.routing.database_sizes import DatabaseSizes
from eraft.node.routing.leader_zones import LeaderZones
from eraft.node.routing.master_choice import MasterChoice
from eraft.node.routing.masters import Masters
from eraft.node.routing.open_scans import OpenScans
from eraft.node.routing.redirects import Redirects
from eraft.node.routing.router import Router
from eraft.node.routing.sentinel_master import SentinelMaster
from eraft.node.scripts.script_broadcast import ScriptBroadcast
from eraft.node.scripts.script_cache import Scripts
from eraft.node.scripts.stopped_scripts import StoppedScripts
from eraft.node.session.pause import Pause
from eraft.node.session.reply_queue import ClientMemory
from eraft.node.shards.forwarding import Forwarding
from eraft.node.shards.hosted_replica import HostedReplica
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.shards.stamped_replica import StampedMachines, StampedReplica
from eraft.node.table.catalog import Catalog
from eraft.node.table.meta_client import MetaClient
from eraft.node.table.meta_replica import MetaReplica
from eraft.node.tickets.front import Front
from eraft.node.tickets.graces import Graces
from eraft.node.tickets.ticket_server import TicketServer
from eraft.node.tickets.verdicts import Verdicts
from eraft.node.ticking import Ticking
from eraft.storage.directory import Identity
from eraft.storage.replica_rows import ReplicaRows, StateStore
from eraft.storage.rows import NODE_GENERATION
from eraft.storage.state_machine import StateMachineFactory
from eraft.storage.write_ahead_log import WriteAheadLog
from eraft.types import METASERVER_GID, NodeAddress

_NEVER = Redeliver.NEVER  # A global is found faster than a member of an enum.


def assemble(
    options: NodeOptions,
    identity: Identity,
    address: NodeAddress,
    log: WriteAheadLog | None,
    corrupt: str,
    store: StateStore,
    random: Random,
    pid: int,
    wall_ms: int,
    now_s: float,
    clock_s: Callable[[], float],
    state_machine: StateMachineFactory | None = None,
    disk_budget: DiskBudget | None = None,
) -> Node:
    """Return a node with all its parts, and with the replicas that its log has.

    `clock_s` returns the monotonic time anew at each call, as leases need it.

    `log` is None if the write-ahead log cannot be read. `corrupt` then has the reason, and the
    whole node is quarantined. `state_machine` is given by a program that embeds eraft as a library.
    """
    node = Node(options, identity, address, store, random, wall_ms, now_s, state_machine)
    node.listener = ReplicaEvents(node)
    initial_table = bootstrap_table(identity.metaserver)
    # Each step uses parts of the steps before it.
    _add_peers(node)
    zones = _add_master_choice(node)
    _add_disk(node, log, corrupt, disk_budget or DiskBudget.of(options))
    _add_control_plane(node, initial_table, zones)
    _add_authenticator(node)
    _add_leases(node, clock_s)
    node.mover = Mover(node, node.router, node.catalog, node.meta)
    _add_clients(node, pid)
    _add_placement(node, initial_table)
    if log is not None:
        _restore_replicas(node)
    cluster_events.learn_peers(node)
    return node


def _add_peers(node: Node) -> None:
    node.peers = Peers(node.node_id)
    node.router = Router(node.node_id)
    node.outbox = Outbox(node.peers)
    node.gossip = Gossip(node.turn, node.peers, node.outbox)
    node.links = LinkHealth(node.node_id, node.turn, node.peers)
    node.availability = Availability(
        node.turn, node.router, node.peers, node.links, node.gossip, node.options.patience_s
    )
    node.handshakes = Handshakes()
    node.expiry = Expiry()


def _add_master_choice(node: Node) -> LeaderZones:
    """Add the choice of Sentinel's master. Return the zones, which also guide leader transfers."""
    parts = node.turn, node.router, node.peers, node.links, node.availability
    zones = LeaderZones(
        *parts, lambda: node.authenticator.copy.leader_zones, node.options.election_s
    )
    node.master_choice = MasterChoice(*parts, node.gossip, zones)
    return zones


def _add_disk(node: Node, log: WriteAheadLog | None, corrupt: str, disk_budget: DiskBudget) -> None:
    turn = node.turn
    node.disk_space = DiskSpace(node.node_id, disk_budget, node.peers)
    node.journal = Journal(log, corrupt, turn, node.outbox)
    node.disk_speed = DiskSpeed(node.node_id, turn, node.journal, node.peers, node.gossip)
    node.throttle = Throttle(turn, disk_budget, node.replicas)
    residencies = Residencies(node.replicas, node.disk_space.shadow_bytes)
    node.writing = Writing(
        turn, node.replicas, residencies, node.throttle.before_write, partial(_on_staged_end, node)
    )
    node.flushing = Flushing(
        turn,
        node.journal,
        node.writing,
        node.replicas,
        node.quarantines,
        disk_budget.retention_bytes,
    )
    node.log_space = LogSpace(disk_budget, node.journal, node.flushing)
    node.pins = Pins(disk_budget)
    node.generations = Generations(node.store, hosted=node.state_machine is not None)
    node.prefetching = Prefetching(turn, node.store)


def _add_control_plane(node: Node, initial_table: ConfigTable, zones: LeaderZones) -> None:
    """Make the parts that follow the config table, talk to the metaserver, and move leaders."""
    space = node.disk_space
    speed = node.disk_speed
    node.leadership = Leadership(
        node, node.router, node.gossip, node.links, space, speed, node.replicas, zones
    )
    node.ticking = Ticking(node, node.leadership, node.disk_speed, node.replicas)
    node.meta = MetaClient(
        node.turn,
        node.router,
        node.outbox,
        node.random,
        node.request_meta,
        on_copy=lambda answer: node.authenticator.on_copy(answer),
        observers=node.observers,
    )
    node.catalog = Catalog(
        ReplicaRows(node.store, NODE_GENERATION),
        initial_table,
        node.address,
        partial(cluster_events.on_table, node),
        node,
        node.gossip,
        node.flushing,
        node.meta,
        node.observers,
    )
    node.table = node.catalog.table
    node.router.set_table(node.table)
    node.reconcilers = Reconcilers(node.peers, node.meta)
    node.planner = Planner(node.turn, node.router, node.meta)
    node.replenisher = Replenisher(
        node.turn, node.peers, node.availability, node.meta, partial(_is_unfit, node)
    )


def _add_authenticator(node: Node) -> None:
    node.authenticator = Authenticator(
        node.turn,
        node.catalog.rows,
        node.catalog.flush_soon,
        partial(node.meta.request, patience_s=node.options.patience_s),
        node.meta.ask_for_copy,
        on_change=partial(cluster_events.on_users, node),
        protocol=node.table.protocol,
        # A node in the metaserver's bootstrap list may begin with the initial users.
        founds=node.node_id in node.identity.metaserver,
        has_peers=node.table.opened and len(node.table.nodes) > 1,
        insecure=node.options.insecure,
        awaits_password=node.options.awaits_password,
    )


def _add_leases(node: Node, clock_s: Callable[[], float]) -> None:
    node.lease_switch = LeaseSwitch(clock_s, node.catalog.rows, node.writing, node.flushing)
    node.leasing = node.lease_switch.leasing


def _add_clients(node: Node, pid: int) -> None:
    """Make the parts that serve clients: the `Service` of their connections, and the leader's side.

    A node with a program's state machine has them too, though no client connects to it.
    """
    channel = Channel(node.node_id, node.outbox)
    node.service = service = Service(
        turn=node.turn,
        router=node.router,
        random=node.random,
        authenticator=node.authenticator,
        value_size_bytes=node.options.value_size_bytes,
    )
    _add_connections(node, service)
    _add_relay(node, service, channel)
    slow = SlowSubscribers(
        node.turn, service.memory, lambda: service.context.settings.subscriber_limits
    )
    _add_tracking(node, service, channel, slow)
    subscriber_counts = SubscriberCounts(node.node_id, node.turn.answer_budget)
    _add_server_context(node, service, subscriber_counts, pid)
    _add_pubsub(node, service, channel, subscriber_counts, slow)
    _add_blocking(node, service)
    leader = LeaderContext(
        service.context, node.relays, service.monitors, service.waiting.wait_for_batch
    )
    node.batch_server = BatchServer(leader)
    node.forwarding = Forwarding(node, node.replicas, channel)
    node.load = LoadMeter(node.turn, lambda: service.statistics.total)


def _add_connections(node: Node, service: Service) -> None:
    """Make the queues, routes and accounts that all connections share."""
    service.batches = WriteBatches()
    service.redirects = Redirects(node.router)
    service.waiting = WaitingClients(node.turn, node.router, service.batches, service.redirects)
    node.waiting = service.waiting
    service.statistics = Statistics(node.turn.counts, node.counters)
    service.memory = ClientMemory(
        node.options.client_memory_bytes, partial(node.counters.update, evicted_clients=1)
    )
    service.masters = Masters(node.router, service.clients)
    service.scans = OpenScans()


def _add_relay(node: Node, service: Service, channel: Channel) -> None:
    """Make the front's side of the relay, which sends commands to leaders in standalone mode."""
    start = Start(node.turn, node.catalog.rows, node.writing, node.flushing)
    node.relays = service.relays = Relays(
        node.turn,
        node.router,
        channel,
        node.authenticator,
        start,
        node.random,
        is_stalled=service.is_stalled,
        on_batch_drained=service.waiting.on_batch_drained,
    )


def _add_tracking(node: Node, service: Service, channel: Channel, slow: SlowSubscribers) -> None:
    """Make the parts of client-side caching. They reach this node's own replicas by frames too."""
    service.tracking = TrackingTable(
        service.clients, slow, lambda: service.context.settings.tracked_keys
    )
    service.change_feed = ChangeFeed(
        node.turn, node.router, service.tracking, channel.sender(frames.TRACK)
    )
    service.change_source = ChangeSource(
        node.turn, node.router, node.random, channel.sender(frames.CHANGES)
    )
    channel.handlers[frames.TRACK] = service.change_source.on_track
    channel.handlers[frames.CHANGES] = service.change_feed.on_changes


def _add_server_context(
    node: Node, service: Service, subscriber_counts: SubscriberCounts, pid: int
) -> None:
    """Make the view of the node that server commands get, such as INFO and CLIENT."""
    turn = node.turn
    router = node.router
    options = node.options
    scripts = Scripts(node.authenticator, turn, options.script_time_s)
    service.context = ServerContext(
        turn=turn,
        router=router,
        random=node.random,
        authenticator=node.authenticator,
        availability=node.availability,
        master_choice=node.master_choice,
        observers=node.observers,
        cluster_id=node.identity.cluster_id,
        pid=pid,
        run_id=f"{node.random.getrandbits(160):040x}",
        started_s=turn.now_s,
        patience_s=options.patience_s,
        has_io_thread=options.io_thread in ("on", "always"),
        clients=service.clients,
        memory=service.memory,
        statistics=service.statistics,
        tracking=service.tracking,
        change_feed=service.change_feed,
        subscriber_counts=subscriber_counts,
        scripts=scripts,
        stopped_scripts=StoppedScripts(turn),
        script_broadcast=ScriptBroadcast(turn, node.outbox, scripts),
        client_broadcast=ClientBroadcast(turn, Channel(node.node_id, node.outbox)),
        settings=Settings(options, node.address.client, turn),
        persistence=Persistence(),
        pause=Pause(turn, service.on_pause),
        command_times=CommandTimes(turn.timings, service.statistics, router),
        sizes=DatabaseSizes(router),
        master=SentinelMaster(
            turn,
            router,
            node.master_choice,
            node.availability,
            announce=lambda channel, message_for: node.events.announce(channel, message_for),
        ),
        moved=node.mover.ended,
        progress=node.mover.progress,
        count_blocked=service.count_blocked,
        count_keys=service.count_keys,
        count_tickets=lambda: service.ticket_server.count(),
        refuses_writes=lambda: node.disk_space.full,
    )


def _add_pubsub(
    node: Node,
    service: Service,
    channel: Channel,
    subscriber_counts: SubscriberCounts,
    slow: SlowSubscribers,
) -> None:
    """Make the parts that push messages to subscribers, and commands to monitors."""
    node.events = service.events = NodeEvents(
        node.turn,
        node.router,
        node.random,
        node.peers,
        channel,
        subscriber_counts,
        slow,
        on_begun=service.waiting.route_soon,
    )
    service.monitors = Monitors(node.turn, node.router, channel, service.clients, slow)
    service.count_receivers = subscriber_counts.receivers


def _add_blocking(node: Node, service: Service) -> None:
    """Make the parts of blocking commands: this node is their front, and may be their leader."""
    turn = node.turn
    router = node.router
    relays = node.relays
    availability = node.availability
    context = service.context

    def confirms_first() -> bool:
        """Return whether a pop is confirmed before its reply is sent, so that no job returns."""
        return context.redeliver is _NEVER

    service.blocked = BlockedClients()
    service.verdicts = Verdicts(
        turn, router, relays, availability, context.pause, service.waiting.has_starved
    )
    service.front_notes = FrontNotes(router, relays, availability, confirms_first)
    graces = Graces(turn, service.clients, service.verdicts.give, service.front_notes.expect)
    service.tickets = Front(router, relays, graces, confirms_first)
    service.ticket_server = TicketServer(
        turn,
        router,
        service.tickets.channel,
        service.tickets.looks_after,
        availability.is_connected,
        service.waiting.wait_for_batch,
    )
    service.polling = Polling(router, relays, context.pause.stops)


def _add_placement(node: Node, initial_table: ConfigTable) -> None:
    """Make the parts that bring replicas to this node, and take them away."""
    node.sending = SnapshotSender(node, node.replicas)
    node.receiving = SnapshotReceiver(
        node, node.flushing, node.disk_space, node.replicas, node.counters
    )
    node.placement = Placement(
        node,
        node.identity.store_id,
        node.replicas,
        node.quarantines,
        partial(_make_replica, node, initial_table),
        node.flushing,
        initial_table,
    )


def _restore_replicas(node: Node) -> None:
    """Make the replicas that the log knows, and bring them in line with the config table."""
    try:
        node.placement.restore()
        node.placement.follow(node.table)
        if METASERVER_GID in node.replicas:  # its rows may be newer than this node's copy
            node.replicas[METASERVER_GID].on_applied()
    except LogCorrupt as error:
        _quarantine_all(node, str(error))


def _make_replica(node: Node, initial_table: ConfigTable, stored: StoredReplica) -> Replica:
    """Make a replica of the kind that its group needs."""
    if stored.state.gid == METASERVER_GID:
        return MetaReplica(node, stored, node.catalog, initial_table, node.authenticator)
    if isinstance(node.state_machine, StampedMachines):
        return StampedReplica(node, stored, node.state_machine)
    if node.state_machine is not None:
        return HostedReplica(node, stored, node.state_machine)
    shard = ShardReplica(node, stored)
    node.service.batches.open(shard)
    node.router.groups[shard.gid] = shard
    return shard


def _quarantine_all(node: Node, why: str) -> None:
    """Quarantine all of this node's replicas until they are replaced."""
    node.journal.quarantine(why)
    node.quarantines.clear()
    node.replicas.clear()
    node.router.groups.clear()
    node.turn.to_drain.clear()
    node.turn.lingering.clear()
    node.sending.close()


# Callbacks by which a part reaches those that are made after it


def _is_unfit(node: Node) -> bool:
    return bool(node.disk_space.full) or node.has_quarantine


def _on_staged_end(node: Node) -> None:
    """Let snapshots and moves read the store now: the next entry may be staged too."""
    node.sending.retry()
    node.mover.tick()
