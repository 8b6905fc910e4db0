"""A whole cluster in one process: real nodes on simulated files, network and time.

Everything but sockets, threads and the clock is the real code. What happens are events in
simulated time (`tests.sim.timeline`), and all random choices come from one seed. By default nothing
takes time and nothing fails: tests cut links, stall disks, crash and restart nodes. `settle` runs
all events of the present moment, `tick` lets time pass. The rules that every group must keep are
checked all the time (`tests.sim.checks`).
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from zlib import crc32

from eraft import databases
from eraft._impl import hashing
from eraft.errors import LogCorrupt, StorageError
from eraft.metaserver.table import ConfigTable
from eraft.node.admin.admin_client import AdminClient
from eraft.node.assembly import assemble
from eraft.node.inbound import Inbound
from eraft.node.node import Node
from eraft.node.options import NodeOptions
from eraft.node.outputs import Outputs
from eraft.node.peers import handshake
from eraft.node.replica.replica import Replica
from eraft.node.session.session import Port
from eraft.node.shards.shard_replica import ShardReplica
from eraft.storage.directory import Identity
from eraft.storage.state_machine import StateMachineFactory
from eraft.storage.write_ahead_log import WriteAheadLog
from eraft.types import PROTOCOL, NodeAddress
from tests import live_limits  # noqa: F401
from tests.sim.acting import Acting
from tests.sim.check_keys import check_keys
from tests.sim.checks import Checks
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation
from tests.sim.disk import Disk
from tests.sim.disk_work import DiskWork
from tests.sim.network import Network
from tests.sim.portable_random import PortableRandom
from tests.sim.timeline import START_US, Timeline

START_MS = 1_700_000_000_000
TICK_US = 50_000
DISK_CHECK_TICKS = 20

FLUSH_SHARE = 0.5
"""The share of the events whose frames and log records are flushed without a turn."""


class World(Timeline):
    """Nodes 1..n, the first `members` of them (all, if 0) founders of the metaserver."""

    def __init__(
        self,
        nodes: int = 3,
        seed: int = 1,
        members: int = 0,
        conditions: Conditions | None = None,
        disks: dict[int, Disk] | None = None,
        state_machine: StateMachineFactory | None = None,
    ) -> None:
        """Start the nodes, on `disks` if given. `state_machine` makes those of a host program."""
        super().__init__()
        self.state_machine = state_machine
        self.rng = PortableRandom(seed)
        self.conditions = conditions or Conditions()
        self.digest = 0
        """A checksum of all data that has arrived anywhere, and of the times."""
        self.wall_offset_ms: dict[int, int] = {}
        self.ids = list(range(1, nodes + 1))
        self.clock_rate = {node_id: self._rate() for node_id in self.ids}
        """How fast the clock of each node runs; 1.0 is right."""
        self.nodes: dict[int, Node] = {}
        self.inbounds: dict[int, Inbound] = {}
        self.stalled: set[int] = set()
        self.slow_us: dict[int, int] = {}
        """By node: how much longer each sync of its log takes."""
        self.conversations: dict[int, list[Conversation]] = {}
        self.on_failure: Callable[[int, StorageError], None] | None = None
        """Called when the disk of a node fails. Without it the error is raised."""
        self.on_record: Callable[[int, int], None] | None = None
        """Called with the node and the size of each record that is written, before its sync."""
        self.on_preparation: Callable[[int], None] | None = None
        """Called with each node that begins to prepare a segment of its log."""
        self.on_leader: Callable[[int, int], None] | None = None
        """Called with each node that begins to lead, and the group."""
        self.on_change: Callable[[int, Replica, int], None] | None = None
        """Called with each node that appends a membership change, its replica and the index."""
        self.on_proposal: Callable[[ShardReplica, bytes], None] | None = None
        """Called with each replica of a data group that has proposed an entry, and that."""
        self.on_output: Callable[[int, bytes], None] | None = None
        """Called with each node that sends bytes to a client, and these."""
        self.standalone = False
        """Whether the cluster is opened in standalone mode."""
        self.has_lost_frames = False
        """Whether a test has ever made a node lose frames of some kind."""
        self.setting_revisions = 0
        """How many revisions of the accounts may come from CONFIG SET."""
        self.trace_lines: list[str] | None = None
        self.actor = 0
        """The node that acts at the moment, for the trace."""
        self._table = ConfigTable()
        self._acting = {node_id: Acting(self, node_id) for node_id in self.ids}
        self._ticks: dict[int, int] = {}
        self._awake: set[int] = set()
        self._lingering: dict[int, float] = {}
        """By node: when the timer ends for replicas whose work can wait."""
        self.network = Network(self)
        self._disk_work = DiskWork(self)
        self.checks = Checks(self)
        founders = self.ids[: members or nodes]
        self.founders = founders
        self.metaserver = {node_id: f"10.0.0.{node_id}:7000" for node_id in founders}
        self.disks: dict[int, Disk] = disks or {}
        for node_id in self.ids:
            self._add_node(node_id)
            if disks is None:
                self.format(node_id, f"{node_id:032x}")
            self.start(node_id)

    # Nodes

    def _rate(self) -> float:
        return 1.0 + self.conditions.drift * (2 * self.rng.random() - 1)

    def add(self, metaserver: dict[int, str]) -> int:
        """Start a new node, which knows these members of the metaserver. Return its new id."""
        node_id = max(self._incarnations) + 1
        self.ids.append(node_id)
        self.clock_rate[node_id] = self._rate()
        self._add_node(node_id)
        self._acting[node_id] = Acting(self, node_id)
        self.format(node_id, f"{node_id:032x}", metaserver)
        self.start(node_id)
        return node_id

    def format(self, node_id: int, store_id: str, metaserver: dict[int, str] | None = None) -> None:
        """Give a node an empty disk. By default it knows the founders of the metaserver."""
        self.checks.formatted(node_id)
        identity = Identity("test", node_id, store_id, metaserver or self.metaserver)
        self.disks[node_id] = Disk(identity, self.founders, self.conditions)

    def start(self, node_id: int) -> None:
        """Start a node on its disk. StorageError if that cannot be read."""
        disk = self.disks[node_id]
        address = NodeAddress(
            node_id,
            disk.identity.store_id,
            f"10.0.0.{node_id}:6379",
            f"10.0.0.{node_id}:7000",
            f"10.0.0.{node_id}:8000",
            protocol=PROTOCOL,
        )
        options = NodeOptions(
            data_dir=f"node{node_id}",
            segment_size_bytes=self.conditions.segment_bytes,
            log_retention_bytes=self.conditions.retention_bytes,
            log_tail_bytes=self.conditions.tail_bytes,
            check_ticks=self.conditions.check_ticks,
            insecure=True,
            election_ticks=self.conditions.election_ticks,
            heartbeat_ticks=self.conditions.heartbeat_ticks,
            patience_s=self.conditions.patience_s,
        )
        log, corrupt = None, ""
        self.actor = node_id
        try:
            log = WriteAheadLog.open(disk.files, disk.options)
        except LogCorrupt as error:
            corrupt = str(error)
        self.checks.opened(node_id, log, corrupt)
        rng = PortableRandom(self.rng.getrandbits(64))
        node = assemble(
            options,
            disk.identity,
            address,
            log,
            corrupt,
            disk.store,
            rng,
            100 + node_id,
            *self.clocks(node_id),
            lambda: self.clocks(node_id)[1],
            self.state_machine,
        )
        for replica in node.replicas.values():
            replica.raft.config.append_limit_bytes = self.conditions.append_bytes
            replica.raft.config.bytes_in_flight = self.conditions.flight_bytes
        node.ticking.hurries = self.conditions.hurries
        node.sending.chunk_bytes = self.conditions.chunk_bytes
        node.sending.window_bytes = 4 * self.conditions.chunk_bytes
        self.nodes[node_id] = node
        self.inbounds[node_id] = Inbound(node)
        self.conversations[node_id] = []
        self._ticks[node_id] = 0
        self._disk_work.started(node_id)
        self.checks.started(node_id, node, log)
        self.trace(
            f"node {node_id} starts {node.quarantined and 'quarantined: '}{node.quarantined}"
        )
        self.wake(node_id)
        self._tick_later(node_id)
        self.network.dial_all()

    def crash(self, node_id: int, power: bool = True) -> None:
        """Stop a node at once.

        A power cut loses what was not synced, in part or whole. If only the process dies, the files
        stay as they were written, though not all of that is durable. The state store loses
        unflushed batches in both cases.
        """
        self.trace(f"node {node_id} {'loses its power' if power else 'is killed'}")
        self._check_keys(node_id)
        disk = self.disks[node_id]
        self._disk_work.interrupted(node_id)
        if power:
            disk.files.crash(self.rng)
        disk.store.crash(self.rng)
        self._gone(node_id)

    def stop(self, node_id: int) -> None:
        """Stop a node in an orderly way."""
        self.trace(f"node {node_id} is stopped")
        self._check_keys(node_id)
        with self.acting(node_id) as node:
            node.writing.write_all()
        self.disks[node_id].store.flush()
        self._gone(node_id)

    def _check_keys(self, node_id: int) -> None:
        for replica in self.nodes[node_id].replicas.values():
            check_keys(node_id, replica)

    def _gone(self, node_id: int) -> None:
        node = self.nodes.pop(node_id)
        for conversation in self.conversations[node_id]:
            conversation.closed = conversation.closed or "the node is gone"
        self._end_node(node_id)
        self._awake.discard(node_id)
        self._lingering.pop(node_id, None)
        self.checks.members.stopped(node_id, node)
        self.network.crashed(node_id)

    def connect(self, node_id: int, port: Port = Port.CLIENT) -> Conversation:
        """Connect a client to the node."""
        conversation = Conversation(self, node_id, port)
        self.conversations[node_id].append(conversation)
        return conversation

    def stored(self, key: bytes) -> bytes:
        """Return the stored form of a key that a new connection uses."""
        return databases.TAGS[0] + key if self.standalone else key

    def bucket_of(self, key: bytes) -> int:
        """Return the bucket of a key that a new connection uses."""
        return hashing.bucket_of(self.stored(key))

    def others(self, *nodes: int) -> list[int]:
        """Return all nodes except these."""
        return [node_id for node_id in self.ids if node_id not in nodes]

    def incarnation(self, node_id: int) -> int:
        """Return how often the node was started, 0 while it is down."""
        return self._incarnations[node_id] if node_id in self.nodes else 0

    # Time

    def clocks(self, node_id: int) -> tuple[int, float]:
        """Return the wall clock of a node, in ms, and its monotonic clock, in seconds."""
        now_us = self.now_us
        offset_ms = self.wall_offset_ms.get(node_id, 0)
        return START_MS + now_us // 1000 + offset_ms, now_us * self.clock_rate[node_id] / 1e6

    def tick(self, ticks: int = 1) -> None:
        """Let time pass, a tick at a time, and settle after each."""
        for _ in range(ticks):
            self.run_for(TICK_US)
            self.settle()

    def until(self, condition: Callable[[], bool], ticks: int = 400) -> None:
        """Let time pass until the condition holds."""
        for _ in range(ticks):
            if condition():
                return
            self.tick()
        raise AssertionError("the condition did not come true")

    def settle(self) -> None:
        """Run all events of the present moment, and those that follow from them at once."""
        self._touch_all()
        self.run_for(0)

    def step(self) -> None:
        """Run the events that wait at the present moment, but not those that follow from them."""
        self._touch_all()
        self._run_waiting()

    def _touch_all(self) -> None:
        """Wake all nodes: a test may have changed something directly."""
        self.resume()
        for node_id in self.nodes:
            self.wake(node_id)

    def run_for(self, time_us: int) -> None:
        """Run the events of the next `time_us`."""
        self.resume()
        self._run_until(self.now_us + time_us)

    def resume(self) -> None:
        """Let disks and nodes go on that no longer stall or pause."""
        for node_id in self.nodes:
            self._disk_work.resume(node_id)
            if self._unpause(node_id):
                self.network.dial_all()

    # What nodes do

    def acting(self, node_id: int) -> Acting:
        """Return a context for an event on a node: it sets its clocks, and wakes it if needed."""
        return self._acting[node_id]

    def begin_acting(self, node_id: int) -> Node:
        """Set the node's clocks before an event, and return the node."""
        node = self.nodes[node_id]
        self.actor = node_id
        wall_ms, now_s = self.clocks(node_id)
        node.at(wall_ms, now_s)
        return node

    def failed(self, node_id: int, error: StorageError) -> None:
        """Called when the disk of a node fails, which stops the node."""
        if self.on_failure is None:
            raise error
        self.trace(f"node {node_id} stops: {error}")
        self.crash(node_id, power=False)
        self.on_failure(node_id, error)

    def end_acting(self, node_id: int, node: Node) -> None:
        """Called after an event on a node: give it a turn if it has work."""
        turn = node.turn
        if not node.quarantined:
            self.checks.woken(node_id, node)
            # The shell does this only after some events. It has to be right after all of them.
            due = node.outbox.frames or node.journal.next.items or turn.to_drain or turn.to_apply
            if due and node_id not in self._awake and self._flushes(node_id):
                self._flush(node_id, node)
                if node_id not in self.nodes:
                    return  # its disk has failed
        if turn.linger_until_s != inf:
            self._linger(node_id, node)
        if node_id not in self._awake and node.has_work:
            self.wake(node_id)

    def wake(self, node_id: int) -> None:
        """Schedule a turn of the node, if none is scheduled."""
        if node_id not in self._awake:
            self._awake.add(node_id)
            self.later(self.rng.within(self.conditions.turn_us), node_id, self._turn, node_id)

    def _tick_later(self, node_id: int) -> None:
        delay_us = int(TICK_US / self.clock_rate[node_id])
        self.later(delay_us, node_id, self._tick, node_id)

    def _tick(self, node_id: int) -> None:
        self._tick_later(node_id)
        with self.acting(node_id) as node:
            if self.conditions.measures_disks:
                node.disk_speed.measure()
            node.tick()
            self._ticks[node_id] += 1
            if self._ticks[node_id] % DISK_CHECK_TICKS == 0:
                self._disk_work.check(node_id)
                self.checks.check_rarely(node_id, node)

    def _turn(self, node_id: int) -> None:
        node = self.begin_acting(node_id)
        try:
            outputs = node.drain()
        except StorageError as error:
            self.failed(node_id, error)
            return
        self._carry_out(node_id, node, outputs)
        if outputs.flush:
            self._disk_work.flush(node_id)
        for batch in outputs.prefetches or ():
            self._disk_work.prefetch(node_id, batch)
        try:
            self._apply(node_id, node)
        except StorageError as error:
            self.failed(node_id, error)
            return
        if not node.quarantined and node.journal.flight is not None:
            node.writing.write_meanwhile()
        if outputs.peers_changed:
            self.network.hang_up(node_id)
            self.network.dial(node_id)
        self._awake.discard(node_id)  # replies that were sent in this turn need no other turn
        self.end_acting(node_id, node)
        self.checks.turned(node_id, node)

    def _apply(self, node_id: int, node: Node) -> None:
        """Let the node apply and answer, and send the replies."""
        node.apply()
        for conversation in self.conversations[node_id]:
            if conversation.client.replies.output:
                conversation.take()

    def _carry_out(self, node_id: int, node: Node, outputs: Outputs) -> None:
        """Send frames, and write the record."""
        for to, data in outputs.frames.items():
            self.network.send(node_id, to, handshake.MAIN, data)
        for to, data in outputs.bulk.items():
            self.network.send(node_id, to, handshake.BULK, data)
        if outputs.record is not None:
            self._disk_work.write(node_id, outputs.record)
            for preparation in node.log.preparations():
                self._disk_work.prepare(node_id, preparation)

    def _flushes(self, node_id: int) -> bool:
        if node_id in self.conditions.only_slow_path:
            return False
        return self.rng.random() < FLUSH_SHARE

    def _flush(self, node_id: int, node: Node) -> None:
        """Flush the frames and the log record that an event has made, without a turn."""
        try:
            if node.turn.to_drain and self._flushes(node_id):
                node.turn.drain_replicas()
            outputs = Outputs(node.outbox.take_frames(), record=node.journal.next_record())
            self._carry_out(node_id, node, outputs)
            if node.turn.to_apply and not node.turn.to_drain:
                for replica in node.turn.to_apply.values():
                    replica.applying.answer_next()
                self._apply(node_id, node)
                self.checks.turned(node_id, node)
        except StorageError as error:
            self.failed(node_id, error)

    def _linger(self, node_id: int, node: Node) -> None:
        """Set a timer for the replicas whose work can wait, unless one ends early enough."""
        turn = node.turn
        if turn.linger_until_s < self._lingering.get(node_id, inf):
            self._lingering[node_id] = turn.linger_until_s
            wait_s = max(0.0, turn.linger_until_s - turn.now_s)
            self.later(int(wait_s * 1e6) + 1, node_id, self._end_lingering, node_id)

    def _end_lingering(self, node_id: int) -> None:
        self._lingering.pop(node_id, None)
        with self.acting(node_id) as node:
            node.turn.end_linger()

    # Links

    def cut_link(self, a: int, b: int) -> None:
        """Cut both directions between two nodes; the connections break."""
        self.network.cut(a, b)

    def silence_link(self, a: int, b: int) -> None:
        """Drop all that passes between two nodes; no connection breaks at once."""
        self.network.block(a, b)
        self.network.block(b, a)

    def heal(self) -> None:
        """Mend all links."""
        self.network.heal()

    def isolate(self, node_id: int) -> None:
        """Cut a node off from all others."""
        for other in self.others(node_id):
            self.cut_link(node_id, other)

    # Digest and trace

    def add_to_digest(self, data: bytes | memoryview) -> None:
        """Add data that arrives now, and the time, to the digest."""
        self.digest = crc32(data, self.digest ^ (self.now_us & 0xFFFFFFFF))

    def trace(self, text: str) -> None:
        """Add a line to the trace, if there is one."""
        if self.trace_lines is not None:
            self.trace_lines.append(f"{(self.now_us - START_US) / 1e6:10.6f}  {text}")

    # Operators

    def meta(self, node_id: int, *words: str) -> bytes:
        """Send a META command to a node's admin port, and wait for the reply."""
        return self.admin(node_id, "META", *words)

    def admin(self, node_id: int, *words: str) -> bytes:
        """Send a command to a node's admin port, and wait for the reply."""
        replies = self.send_admin(node_id, *words).replies
        self.until(lambda: bool(replies.output))
        return replies.take()

    def send_admin(self, node_id: int, *words: object) -> AdminClient:
        """Send a command to a node's admin port on a new connection, and return that."""
        admin = AdminClient(self.nodes[node_id], lambda: None, lambda why, at_once: None)
        with self.acting(node_id):
            admin.receive(" ".join(map(str, words)).encode() + b"\r\n")
        return admin

    def leader(self, gid: int) -> int:
        """Return the node that leads and serves a group, 0 without one."""
        serving = [
            (node.replicas[gid].raft.term, node_id)
            for node_id, node in self.nodes.items()
            if gid in node.replicas and node.replicas[gid].serving
        ]
        return max(serving)[1] if serving else 0

    @property
    def table(self) -> ConfigTable:
        """The newest version of the config table that a running node knows.

        Without any running node it is the one that was known before.
        """
        tables = (node.catalog.newest for node in self.nodes.values())
        self._table = max(tables, key=lambda table: table.version, default=self._table)
        return self._table

    def ready(self, gid: int) -> bool:
        """Whether the group has a leader that serves, and every node knows that leader."""
        leader = self.leader(gid)
        return bool(leader) and all(node.leader_of(gid) == leader for node in self.nodes.values())
