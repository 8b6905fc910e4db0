"""One node without I/O: the events that the shell reports, and a turn's output.

The shell sets the time with `at`, then reports events: bytes, ticks, a durable log position. A turn
of its event loop calls `drain` and sends the outputs. Then it calls `apply`, which works while
disks and peers are busy. A turn makes one log record for all groups (group commit), and one frame
for each peer.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from random import Random

from eraft import features, limits
from eraft._impl import resp
from eraft.metaserver.table import ConfigTable
from eraft.node.auth.authenticator import Authenticator
from eraft.node.auth.tls_expiry import Expiry
from eraft.node.clients import command_handlers
from eraft.node.clients.connection import Connection
from eraft.node.clients.service import Service
from eraft.node.clients.waiting_clients import WaitingClients
from eraft.node.disk.disk_speed import DiskSpeed
from eraft.node.disk.flushing import Flushing
from eraft.node.disk.generations import Generations
from eraft.node.disk.journal import Journal
from eraft.node.disk.log_space import LogSpace
from eraft.node.disk.pins import Pins
from eraft.node.disk.prefetching import Prefetching
from eraft.node.disk.throttle import Throttle
from eraft.node.disk.writing import Writing
from eraft.node.events.node_events import NodeEvents
from eraft.node.moves.mover import Mover
from eraft.node.moves.planner import Planner
from eraft.node.observers import Observers
from eraft.node.options import NodeOptions
from eraft.node.outputs import Outputs
from eraft.node.peers.gossip import Announcement, Gossip, Lead
from eraft.node.peers.handshake import Handshakes
from eraft.node.peers.known import Peers
from eraft.node.peers.link_health import LinkHealth
from eraft.node.peers.node_load import LoadMeter
from eraft.node.peers.outbox import Outbox
from eraft.node.placement.leadership import Leadership
from eraft.node.placement.member_setup import MemberSetup
from eraft.node.placement.placement import Placement
from eraft.node.placement.reconcile import Reconcilers
from eraft.node.placement.replenisher import Replenisher
from eraft.node.relay.relays import Relays
from eraft.node.relay_leader.batch_server import BatchServer
from eraft.node.replica.disk_space import DiskSpace
from eraft.node.replica.lease_switch import LeaseSwitch
from eraft.node.replica.replica import Replica
from eraft.node.replica.snapshots.receiving import SnapshotReceiver
from eraft.node.replica.snapshots.sending import SnapshotSender
from eraft.node.routing.availability import Availability
from eraft.node.routing.master_choice import MasterChoice
from eraft.node.routing.router import Router
from eraft.node.session.session import Port, Session
from eraft.node.shards.forwarding import Forwarding
from eraft.node.shards.shard_base import ShardListener
from eraft.node.table.catalog import Catalog
from eraft.node.table.known_stores import stores_digest
from eraft.node.table.meta_client import MetaClient, OnAnswer
from eraft.node.table.meta_replica import RETRY, MetaReplica
from eraft.node.ticking import Ticking
from eraft.node.turn import Turn, hold_of
from eraft.raft import Leasing, fast_path
from eraft.shardkv.ownership import Ownership
from eraft.shardkv.urgency import Urgency
from eraft.storage.directory import Identity
from eraft.storage.replica_rows import StateStore
from eraft.storage.state_machine import StateMachineFactory
from eraft.storage.write_ahead_log import WriteAheadLog
from eraft.types import METASERVER_GID, GroupState, NodeAddress

# The id of a client consists of four digits of its node's id, and eleven digits of a counter. A
# number of fifteen digits stays exact for a client that reads it as a double.
ID_NODES = 10**4
ID_SESSIONS = 10**11

# A turn that logs this much has no time left to apply entries, and leaves them to the next turn.
LONG_RECORD_BYTES = 2 * limits.MIB


class Node:
    """One node, from start to stop of the process. It is the `ShardHost` of its replicas.

    `assembly.assemble` makes it, and sets the parts that are declared here. `__init__.py` says what
    the folder of each part does. A *program* is an application that embeds eraft as a library, and
    replicates a state machine of its own instead of Redis's data.
    """

    listener: ShardListener

    peers: Peers
    router: Router
    outbox: Outbox
    gossip: Gossip
    links: LinkHealth
    availability: Availability
    master_choice: MasterChoice
    handshakes: Handshakes
    expiry: Expiry
    """The expiry of this node's certificate."""

    disk_space: DiskSpace
    journal: Journal
    disk_speed: DiskSpeed
    throttle: Throttle
    writing: Writing
    flushing: Flushing
    log_space: LogSpace
    pins: Pins
    generations: Generations
    prefetching: Prefetching

    leadership: Leadership
    ticking: Ticking
    meta: MetaClient
    catalog: Catalog
    table: ConfigTable
    """The version of the config table that this node acts on."""
    reconcilers: Reconcilers
    planner: Planner
    replenisher: Replenisher
    authenticator: Authenticator
    lease_switch: LeaseSwitch
    leasing: Leasing

    relays: Relays
    service: Service
    waiting: WaitingClients
    """The same object as `service.waiting`. Each turn reads it, and finds it faster here."""
    events: NodeEvents
    batch_server: BatchServer
    forwarding: Forwarding
    load: LoadMeter

    mover: Mover
    sending: SnapshotSender
    receiving: SnapshotReceiver
    placement: Placement

    def __init__(
        self,
        options: NodeOptions,
        identity: Identity,
        address: NodeAddress,
        store: StateStore,
        random: Random,
        wall_ms: int,
        now_s: float,
        state_machine: StateMachineFactory | None,
    ) -> None:
        self.options = options
        self.identity = identity
        self.node_id = identity.node_id
        self.address = address
        self.store = store
        self.random = random
        self.state_machine = state_machine
        """The factory of a program's own state machine. With None, data groups run `shardkv`."""
        self.setup: MemberSetup | None = None
        """The set-up by which a program's node creates its groups; None if an operator does."""
        self.observers = Observers()
        self.counters: Counter[str] = Counter()
        """How often each event has happened, for INFO and STATUS."""
        self.replicas: dict[int, Replica] = {}
        """By group: the active replicas on this node."""
        self.quarantines: dict[int, GroupState] = {}
        """By group: the quarantined replicas on this node."""
        self.peers_changed = False
        """Whether the set of peers has changed, so that the shell has to update its links."""
        self._session_id = self.node_id % ID_NODES * ID_SESSIONS
        """The id of the newest client. Ids differ between nodes, so that CLIENT TRACKING REDIRECT
        does not mistake a client of another node for one of this node."""
        self._long_turn = False
        """Whether the first half of this turn was so long that the second has to wait."""

        # A node with a program's state machine holds no commands while it waits for a leader. It
        # keeps the default hold time, so its deadline is always limits.ANSWER_DEADLINE_S.
        hold_s = hold_of(options.election_s) if state_machine is None else limits.HOLD_NO_LEADER_S
        self.turn = Turn(wall_ms, now_s, hold_s)

    @property
    def quarantined(self) -> str:
        """The reason why the whole node is quarantined, or "" if it is not."""
        return self.journal.quarantined

    @property
    def has_quarantine(self) -> bool:
        """Whether the whole node, or any of its replicas, is quarantined."""
        return bool(self.quarantined or self.quarantines)

    @property
    def log(self) -> WriteAheadLog:
        """The write-ahead log. A quarantined node has none."""
        return self.journal.log

    # Events from the shell

    def at(self, wall_ms: int, now_s: float) -> None:
        """Set the time of the events that the shell reports next: wall clock and monotonic."""
        self.turn.wall_ms = wall_ms
        self.turn.now_s = now_s

    def tick(self) -> None:
        """Let one tick pass, of limits.TICK_S or as configured.

        A comment names each call that depends on an earlier one. It uses that call's result, which
        would otherwise be one tick old. The other calls only check timers of their own.
        """
        self.writing.tick()
        self.prefetching.tick()
        self.ticking.tick()
        self._tick_control_plane()
        self._tick_standing()
        self._tick_clients()  # It acts on the availability that `_tick_standing` has just found.
        self.generations.tick()
        self.sending.tick()
        self.receiving.tick()
        self.mover.tick()
        # This comes last, as the calls before it can make a flush or a snapshot's chunk due.
        if self.flushing.due or self.sending.waiting:
            self.turn.wake()

    def _tick_control_plane(self) -> None:
        """Repeat requests to other nodes, and follow the config table and the cluster's users."""
        self.meta.tick()
        self.catalog.tick()
        if self.setup is not None:
            self.setup.tick(self.table, self.peers)
        self.forwarding.tick()
        self.authenticator.tick()
        self.lease_switch.follow(self.authenticator.copy.lease_reads)

    def _tick_standing(self) -> None:
        """Find out how well this node reaches the cluster, and tell the other nodes."""
        self.links.tick()
        self.leadership.tick()  # It gives groups to the nodes that `links` has found to be better.
        self.availability.tick()  # It counts the leaders behind the links that are broken.
        self.master_choice.tick()  # It yields if `links` or `availability` find this node unfit.
        if self.gossip.due:  # The announcement carries the results of the three calls before it.
            self._announce()

    def _tick_clients(self) -> None:
        """Check the timeouts of the clients and of their commands."""
        self.service.context.tick()
        if self.availability.refuses_clients:
            # This precedes `tick_blocked`, whose verdicts on popped jobs depend on a dismissal.
            self.service.dismiss_clients()
        self.service.tick_blocked()
        self.waiting.route_again()  # It follows `context.tick`, which may end a CLIENT PAUSE.
        self.service.masters.check()
        self.batch_server.tick()
        self.relays.tick()
        if self._misses_messages:
            # This precedes `events.tick`, which would ask again for the abandoned groups' events.
            self.events.fetcher.give_up("this node is cut off", self.availability.fault_s)
        self.events.tick()
        self.service.tick_tracking()
        self.service.monitors.tick()

    @property
    def _misses_messages(self) -> bool:
        """Whether this node's subscribers miss published messages.

        Subscribers of shard channels need only the groups on this node, so a lost group counts only
        if there are subscribers of other channels or of patterns.
        """
        channels, patterns, _ = self.events.subscriptions.tables
        return self.availability.cut_off or bool(self.availability.lost and (channels or patterns))

    def leave(self) -> None:
        """Prepare to stop: hand over the groups, and in standalone mode the clients."""
        self.availability.stopping = True
        # The stop changes the verdicts on popped jobs, so have all of them judged again.
        self.service.tickets.graces.review()
        # Clients no longer wait out an outage here, because they are to go to another node.
        for client in self.service.clients.values():
            client.session.patience_s = 0.0
        self.leadership.leave()

    @property
    def refuses_connections(self) -> bool:
        """Whether the client ports are to be closed. A worker in its grace may still need them."""
        has_graces = bool(self.service.tickets.graces) and not self.availability.fault
        return self.availability.has_given_up and not has_graces

    @property
    def left(self) -> bool:
        """Whether the node may stop: other nodes lead, and its relayed commands are answered."""
        clients = self.service.clients.values()
        is_answered = all(it.answered for it in clients if it.session.standalone)
        return self.leadership.left and is_answered and self.service.tickets.is_settled

    def on_peer_up(self, node_id: int) -> None:
        """Called when there is a connection to a node."""
        self.peers[node_id].connected = True
        self.router.on_link_up(node_id)
        self.events.exchange.begin(node_id)
        self.relays.route_again(node_id)
        self.service.tickets.route_again(node_id)
        # Whether a group takes writes depends on the disks of the replicas that are connected.
        self.on_disk_space_changed()
        self.meta.on_leader_changed()

    def on_peer_down(self, node_id: int) -> None:
        """Called when the connection to a node is gone."""
        self.peers[node_id].connected = False
        self.router.on_link_down(node_id)
        self.events.exchange.on_peer_down(node_id)
        self.events.fetcher.ask_again()
        self.service.ticket_server.on_front_lost()
        self.on_disk_space_changed()
        for replica in self.replicas.values():
            replica.on_node_unreachable(node_id)

    def on_store_flushed(self, done: bool = True) -> None:
        """Called when the requested flush has ended; `done` is False if the disk was too full."""
        if done:
            self.flushing.on_finished()
        else:
            self.flushing.on_stalled()

    def on_free_disk(self, free_bytes: int, due_bytes: int = 0, is_compacted: bool = True) -> None:
        """Called with the free space of the disk.

        Args:
            free_bytes: As the file system tells it.
            due_bytes: Its change once the writes and compactions that are under way are done.
            is_compacted: Whether no compaction is under way or can begin.
        """
        room_bytes = free_bytes + due_bytes
        self.log_space.fit(room_bytes)
        self.pins.on_measured(room_bytes)
        self.throttle.on_measured(room_bytes, is_compacted)
        if self.disk_space.measure(free_bytes, self.throttle.room_bytes):
            self.on_disk_space_changed()

    def connect(
        self,
        addr: str,
        laddr: str,
        on_output: Callable[[], None],
        on_close: Callable[[str, bool], None],
        *,
        encrypted: bool = False,
        port: Port = Port.CLIENT,
    ) -> Connection:
        """Return a new client connection; `encrypted` if it speaks TLS."""
        self._session_id += 1
        self.service.statistics.connections_received += 1
        session = Session(
            id=self._session_id,
            addr=addr,
            laddr=laddr,
            created_s=self.turn.now_s,
            encrypted=encrypted,
            port=port,
            patience_s=0.0 if self.availability.stopping else self.options.patience_s,
        )
        client = command_handlers.connect(self.service, session, on_output, on_close)
        self.service.clients[session.id] = client
        return client

    def disconnect(self, client: Connection) -> None:
        """Forget a client connection that is gone."""
        client.on_lost()
        self.events.subscriptions.end(client)
        self.events.sentinel_subscriptions.end(client)
        self.service.tracking.end(client.session)
        self.service.clients.pop(client.session.id, None)
        self.service.tickets.graces.on_hang_up(client.session.id)
        if client.session.monitor:
            self.service.monitors.update()
        self.waiting.forget(client)

    # One turn

    @property
    def has_work(self) -> bool:
        """Whether a turn has work to do; the shell then schedules one."""
        # Attributes, not properties: this is asked after nearly every event, when code is cold.
        turn = self.turn
        outbox = self.outbox
        waiting = self.waiting
        return bool(
            turn.to_drain
            or turn.to_apply
            or turn.woken
            or turn.jobs
            or not outbox.is_empty()
            or self.ticking.left
            or self.gossip.changed
            or self.peers_changed
            or self.mover.woken
            or self.mover.table is not self.catalog.newest
            or waiting.resuming
            or waiting.first
            or waiting.rerouted
            or waiting.next_turn
            or (self.journal.next.items and self.journal.flight is None)
        )

    @property
    def needs_cleanup(self) -> bool:
        """Whether answered commands have left state behind that only a turn clears."""
        return bool(self.service.context.answers) or self.service.memory.full

    def drain(self) -> Outputs:
        """Do the first half of a turn; return the record to log and the frames to send.

        The shell flushes these outputs, and then calls `apply`.
        """
        turn = self.turn
        waiting = self.waiting
        turn.answer_budget.left_bytes = limits.ANSWER_WORK_BYTES
        turn.scripts_s = 0.0
        if turn.jobs:
            turn.advance_jobs()
        if self.ticking.left:
            self.ticking.advance()
        woken = turn.woken
        if woken:
            # This clears the flag, unless snapshots have more to send in the next turn.
            turn.woken = self.sending.advance()
        if self.mover.woken or self.mover.table is not self.catalog.newest:
            self.mover.advance()
        # Resumed connections give replicas new work, and a drained replica can let connections
        # resume. So alternate until neither has any left.
        while (
            (waiting.resuming or waiting.first or waiting.rerouted) and waiting.resume()
        ) or turn.to_drain:
            dirty = turn.to_drain
            turn.drain_replicas()
            if turn.to_drain and all(gid in dirty for gid in turn.to_drain):
                # These replicas were just drained, so their remaining work waits for the next turn.
                break
        if self.gossip.changed:
            self._announce()
        outputs = Outputs()
        outbox = self.outbox
        if not outbox.is_empty():
            outbox.collect(outputs, self.catalog.newest.version)
        if self.journal.next.items:
            outputs.record = self.journal.next_record()
        outputs.peers_changed = self.peers_changed
        self.peers_changed = False
        # A part that wants a flush or a prefetch wakes the node, so other turns skip both checks.
        outputs.flush = woken and self.flushing.begin()
        if woken:
            outputs.prefetches = self.prefetching.take_batches()
        record = outputs.record
        is_long = record is not None and len(record.data) >= LONG_RECORD_BYTES
        self._long_turn = is_long and not self._long_turn  # never two turns in a row
        return outputs

    def apply(self) -> None:
        """Do the second half of a turn: apply committed entries, and answer clients.

        The disks and the peers are busy with the first half meanwhile.
        """
        turn = self.turn
        turn.apply_budget.left_bytes = limits.APPLY_WORK_BYTES
        turn.read_budget.left_bytes = limits.READ_WORK_BYTES
        if not self._long_turn:
            committed, turn.to_apply = turn.to_apply, {}
            try:
                for replica in committed.values():
                    replica.apply()
            except BaseException as error:
                self.observers.on_torn(error)
                raise
        if self.waiting.next_turn:
            self.waiting.end_turn()
        # The cached replies to commands such as INFO are valid for one turn.
        if answers := self.service.context.answers:
            answers.clear()
        turn.answer_budget.left_bytes = limits.ANSWER_WORK_BYTES
        turn.scripts_s = limits.TURN_SCRIPTS_S  # scripts that arrive now wait for the next turn

    def _announce(self) -> None:
        """Announce the groups that this node leads, and their clocks, to the other nodes."""
        leads = []
        clocks = []
        for replica in self.replicas.values():
            # `serving` can be outdated, if the Raft core has just stepped down.
            leads_it = replica.serving and replica.leading
            if leads_it:
                leads.append(Lead(replica.gid, replica.raft.term))
            # Without a leader, each replica announces its clock: the next leader may have just
            # started.
            if leads_it or not replica.leader_node:
                clock = replica.group_time
                if clock is not None:
                    clocks.append(clock)
        memory_bytes = self.service.context.usage.memory_bytes
        figures = self.load.measure(memory_bytes, self.disk_space.room_bytes)
        # While the disk is slow, the estimate of `disk_speed` replaces the mean of the last second.
        # It also counts a sync that has not ended.
        if slow_us := int(self.disk_speed.own_s * 1e6):
            figures = figures._replace(sync_us=slow_us)
        # Nodes of an older protocol version would refuse the fields that they do not know.
        tells_urgencies = self.table.protocol >= features.URGENCIES
        tells_counts = self.router.standalone and self.table.protocol >= features.SHARED_COUNTS
        counts = self.service.statistics.keyspace.since_start
        self.gossip.announce(
            Announcement(
                leads=tuple(leads),
                clocks=tuple(clocks),
                clock=self.turn.wall_ms,
                version=self.catalog.newest.version,
                users=self.authenticator.revision,
                figures=figures,
                full=bool(self.disk_space.full),
                leaving=self.leadership.leaving,
                sizes=self.service.context.sizes.count(),
                used=self.service.context.sizes.count_bytes(),
                refused_rank=self.disk_space.refused_urgency if tells_urgencies else -1,
                reach=self.availability.reach,
                standing=self.master_choice.announced,
                counts=counts.announced(self.table.protocol) if tells_counts else None,
                stores="" if self.state_machine is None else stores_digest(self.table),
                master_names=self.service.context.master.shared_names,
                quarantined=self.has_quarantine and self._peers_know(features.DRAINS),
            )
        )
        # This node's own router learns of its groups in the same way as those of the others.
        self.on_leads(self.node_id, leads)

    def _peers_know(self, feature: int) -> bool:
        """Return whether all nodes know a protocol version.

        The config table has the cluster's version once it is *opened*, which is when its buckets
        are assigned. A program's cluster is never opened, so there each node's version decides.
        """
        if self.state_machine is None:
            return self.table.protocol >= feature
        return all(it.protocol >= feature for it in self.table.nodes.values())

    # Queries of the replicas (`ShardHost`)

    def leader_of(self, gid: int) -> int:
        return self.router.leader(gid, self.turn.now_s)

    def claim(self, gid: int, ownership: Ownership) -> list[bytes] | None:
        return self.router.claim(gid, ownership)

    def write_refusal(self, gid: int, urgency: Urgency) -> resp.ReplyError | None:
        refusal = self.disk_space.refusal(self.replicas[gid])
        # A filling disk refuses all writes up to some urgency, and still takes the more urgent
        # ones.
        return refusal.reply if refusal and urgency <= refusal.urgency else None

    # Events from other nodes

    def on_leads(self, node_id: int, leads: Sequence[tuple[int, int]]) -> None:
        """Called when a node says that it leads these groups, as (gid, term), and no others."""
        before = self.leader_of(METASERVER_GID)
        self.router.note_leads(node_id, leads, self.turn.now_s)
        self.events.fetcher.ask_again()
        if self.leader_of(METASERVER_GID) != before:
            self.meta.on_leader_changed()
        self.waiting.route_again()
        self.relays.route_again()
        self.service.tickets.route_again()

    def on_disk_space_changed(self) -> None:
        """Called when the free disk space of this node or of a peer has crossed a threshold."""
        for gid, replica in self.replicas.items():
            self.listener.on_ownership_changed(gid)
            if self.disk_space.full:
                # Node 0 turns the fast path off, so that `inbound.py` can drop new entries.
                fast_path.enable_fast_path(replica.raft, 0)
        self.gossip.announce_soon()

    def request_meta(self, body: bytes, on_answer: OnAnswer) -> None:
        """Execute a request to the metaserver, whose leader should be on this node."""
        replica = self.replicas.get(METASERVER_GID)
        if isinstance(replica, MetaReplica):
            replica.request(body, on_answer)
        else:
            on_answer(RETRY)
