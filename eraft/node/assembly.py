"""The assembly of a node: makes its parts, and connects them."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from random import Random

from eraft.errors import LogCorrupt
from eraft.metaserver.initial_table import bootstrap_table
from eraft.metaserver.table import ConfigTable
from eraft.node.auth.authenticator import RESTORING, Authenticator
from eraft.node.auth.tls_expiry import Expiry
from eraft.node.clients.service import Service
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
from eraft.node.moves.mover import Mover
from eraft.node.moves.planner import Planner
from eraft.node.node import Node
from eraft.node.options import NodeOptions
from eraft.node.peers.channel import Channel
from eraft.node.peers.gossip import Gossip
from eraft.node.peers.handshake import Handshakes
from eraft.node.peers.known import Peer, Peers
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
from eraft.node.routing.leader_zones import LeaderZones
from eraft.node.routing.master_choice import MasterChoice
from eraft.node.routing.router import Router
from eraft.node.shards.forwarding import Forwarding
from eraft.node.shards.hosted_replica import HostedReplica
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.table.catalog import Catalog
from eraft.node.table.meta_client import MetaClient
from eraft.node.table.meta_replica import MetaReplica
from eraft.node.ticking import Ticking
from eraft.storage.directory import Identity
from eraft.storage.replica_rows import ReplicaRows, StateStore
from eraft.storage.rows import NODE_GENERATION
from eraft.storage.state_machine import StateMachineFactory
from eraft.storage.write_ahead_log import WriteAheadLog
from eraft.types import METASERVER_GID, NodeAddress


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
    _add_clients(node, pid)
    _add_placement(node, initial_table)
    if log is not None:
        _restore_replicas(node)
    _learn_peers(node)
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
    """Return the zones, by which the leaders go too."""
    parts = node.turn, node.router, node.peers, node.links, node.availability
    zones = LeaderZones(*parts, partial(_leader_zones, node), node.options.election_s)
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
    space, speed = node.disk_space, node.disk_speed
    node.leadership = Leadership(
        node, node.router, node.gossip, node.links, space, speed, node.replicas, zones
    )
    node.ticking = Ticking(node, node.leadership, node.disk_speed, node.replicas)
    node.meta = MetaClient(node.turn, node.router, node.outbox, node.random, node.request_meta)
    node.catalog = Catalog(
        ReplicaRows(node.store, NODE_GENERATION),
        initial_table,
        node.address,
        partial(_on_table, node),
        node,
        node.gossip,
        node.flushing,
        node.meta,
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
        founds=node.node_id in node.identity.metaserver,
        has_peers=node.table.opened and len(node.table.nodes) > 1,
        insecure=node.options.insecure,
    )
    node.authenticator.use_protocol(node.table.protocol)
    node.authenticator.on_change = partial(_on_users, node)
    node.meta.on_copy = node.authenticator.on_copy


def _add_leases(node: Node, clock_s: Callable[[], float]) -> None:
    node.lease_switch = LeaseSwitch(clock_s, node.catalog.rows, node.writing, node.flushing)
    node.leasing = node.lease_switch.leasing


def _add_clients(node: Node, pid: int) -> None:
    turn, random = node.turn, node.random
    start = Start(turn, node.catalog.rows, node.writing, node.flushing)
    channel = Channel(node.node_id, node.outbox)
    node.relays = Relays(turn, node.router, channel, node.authenticator, start, random)
    node.service = service = Service(
        node,
        node.router,
        node.counters,
        relays=node.relays,
        availability=node.availability,
        master_choice=node.master_choice,
        client_address=node.address.client,
        cluster_id=node.identity.cluster_id,
        pid=pid,
    )
    node.waiting = service.waiting
    node.events = service.events
    context, wait_for_batch = service.context, service.waiting.wait_for_batch
    leader = LeaderContext(context, node.relays, service.monitors, wait_for_batch)
    node.batch_server = BatchServer(leader)
    node.forwarding = Forwarding(node, node.replicas, channel)
    node.load = LoadMeter(turn, lambda: service.statistics.total)
    context.refuses_writes = lambda: node.disk_space.full


def _add_placement(node: Node, initial_table: ConfigTable) -> None:
    """Make the parts that bring buckets and replicas to this node, and take them away."""
    node.mover = Mover(node, node.router, node.catalog, node.meta)
    node.service.context.progress = node.mover.progress
    node.service.context.moved = node.mover.ended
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
    node.on_leadership()


# Callbacks by which a part reaches those that are made after it


def _is_unfit(node: Node) -> bool:
    return bool(node.disk_space.full) or node.has_quarantine


def _leader_zones(node: Node) -> str:
    return node.authenticator.copy.leader_zones


def _on_users(node: Node) -> None:
    """Called when the users have changed."""
    node.lease_switch.follow(node.authenticator.copy.lease_reads)
    for client in list(node.service.clients.values()):
        client.on_users_changed()
        blocked, authenticator = client.session.blocked, node.authenticator
        if blocked and authenticator.only and not authenticator.admits(client.session.account):
            blocked.unblock(RESTORING)  # or it would pop from half a list
        is_stranger = client.session.account is None
        if is_stranger and client.session.subscriptions and not authenticator.waives_login:
            client.close("the sentinel port needs a login again")
    node.events.subscriptions.on_users_changed()
    node.events.sentinel_subscriptions.on_users_changed()
    for shard in node.router.groups.values():
        shard.sync_notifier()
    node.service.waiting.route_soon()  # some may have waited for them
    node.gossip.announce_soon()


def _on_table(node: Node, table: ConfigTable) -> None:
    """Called when there is a newer version of the config table to act on."""
    before, node.table = node.table, table
    node.router.set_table(table)
    if table.opened != before.opened or table.mode != before.mode:
        for client in node.service.clients.values():
            if client.session.transaction is not None and table.mode != before.mode:
                client.session.transaction.refused = True  # its channels have no tag
            client.sync_session()
    node.relays.route_again()
    node.authenticator.use_protocol(table.protocol)
    _learn_peers(node)
    node.handshakes.enforce(table)
    if not node.quarantined:
        node.placement.follow(table)
    node.events.fetcher.on_table()
    node.gossip.announce_soon()
    node.mover.woken = True
    metaserver = node.replicas.get(METASERVER_GID)
    if isinstance(metaserver, MetaReplica) and metaserver.serving and metaserver.leading:
        node.planner.tick(metaserver)


def _learn_peers(node: Node) -> None:
    for node_id in node.table.nodes:
        if node_id != node.node_id:
            node.peers.setdefault(node_id, Peer())
    for node_id in node.table.removed_nodes:
        if node.peers.remove(node_id):
            node.router.on_link_down(node_id)
    node.peers_changed = True


def _on_staged_end(node: Node) -> None:
    """Let snapshots and moves read the store now: the next entry may be staged too."""
    node.sending.retry()
    node.mover.tick()
