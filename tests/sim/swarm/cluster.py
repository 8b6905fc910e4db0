"""The simulated cluster of a world, and the connections of its crowds."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from io import BytesIO
from itertools import count
from unittest.mock import patch

from eraft import features, limits
from eraft._impl import resp
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.handlers import READS
from eraft.shardkv.types.keyspace import View
from eraft.types import PROTOCOL
from tests.shardkv.commands.frames import Frame
from tests.sim import world as simulated
from tests.sim.check_state import Violation
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation
from tests.sim.opening import reopened
from tests.sim.swarm.crowds import TAG, Call, Crowd, Form, Request

REPLICAS = 3
PATIENCE_US = 60_000_000
POLL_US = 10_000


@dataclass(frozen=True)
class Setup:
    """What a cluster is like. With more than `REPLICAS` nodes, it has two groups."""

    seed: int
    mode: str
    nodes: int
    is_outdated: bool
    """Whether it still uses the protocol before the newest."""
    latency_us: int
    has_short_log: bool
    """If so, a replica that falls behind needs a snapshot."""
    settings: tuple[str, ...]
    """Arguments of CONFIG SET."""


class Client:
    """A connection, which gives each of its requests its reply."""

    def __init__(self, conversation: Conversation) -> None:
        self.conversation = conversation
        self.unanswered: deque[Request] = deque()

    def read(self) -> list[Request]:
        """Take the replies that have arrived whole, and return their requests."""
        answered = []
        data, end = self.conversation.received, 0
        stream = BytesIO(data + b"?")  # a string that is cut off reads this byte too
        while self.unanswered and end < len(data):
            try:
                frames = [Frame.read(stream) for _ in range(self.unanswered[0].reply_count)]
            except AssertionError:
                break
            if stream.tell() > len(data):
                break
            answered.append(self.unanswered.popleft())
            answered[-1].reply, end = frames[-1], stream.tell()
        self.conversation.received = data[end:]
        if end < len(data) and not self.unanswered:
            raise Violation(f"answers: no request has asked for {data[end:]!r:.80}")
        return answered

    @property
    def is_open(self) -> bool:
        return not (self.conversation.closed or self.conversation.has_hung_up)


class Cluster:
    """An open cluster, and all requests that were sent to it."""

    def __init__(self, setup: Setup) -> None:
        self.setup = setup
        self.world = _open(setup)
        self.world.checks.invariants.is_on = True
        self.requests: list[Request] = []
        self.clients: list[Client] = []
        self._pipelines: dict[int, Client] = {}
        self._serials = count()
        for setting in setup.settings:
            self._configure(setting)

    @property
    def gid(self) -> int:
        """The group that owns the keys."""
        return self.world.table.owner(self.world.bucket_of(TAG))

    @property
    def replicas(self) -> dict[int, ShardReplica]:
        """Those of that group, by node."""
        gid, nodes = self.gid, self.world.nodes
        return {at: node.replicas[gid] for at, node in nodes.items() if gid in node.replicas}

    def node_at(self, distance: int) -> int:
        """Return the leader's node for 0, and the running nodes after it for higher numbers."""
        running, leader = sorted(self.world.nodes), self.world.leader(self.gid)
        return running[((running.index(leader) if leader else 0) + distance) % len(running)]

    def send(self, crowd: Crowd) -> None:
        """Let a crowd send its requests."""
        node_id = self.node_at(crowd.node if self.world.standalone else 0)
        output: dict[Client, list[bytes]] = {}
        for number in range(crowd.requests):
            client = self._pipeline(node_id) if crowd.is_pipeline else self._connect(node_id)
            for request in crowd.requests_of(number, self._serials):
                output.setdefault(client, []).append(request.encode(b"%d" % len(self.requests)))
                client.unanswered.append(request)
                self.requests.append(request)
        for client, pieces in output.items():
            self.world.later(0, node_id, client.conversation.send, b"".join(pieces))
            if crowd.hangs_up:
                self.world.later(self.setup.latency_us // 2, 0, client.conversation.hang_up)

    def read_rows(self, call: Call) -> Frame:
        """Answer a read of one key from the leader's rows, however many elements it has."""
        name, key, *rest = call.text.encode().split()
        leader = self.replicas[self.node_at(0)]
        with patch.object(limits, "ELEMENTS_REPLY_BYTES", limits.COUNT_LIMIT):
            view = View(leader.rows, leader.clock_ms, leader.clock_ms)
            reply = READS[name](view, [name, self.world.stored(key), *rest])
        return Frame.read(BytesIO(resp.encode([reply], 0, 1, 2)))

    def await_replies(self) -> None:
        """Let time pass until each open connection has all of its replies."""
        if not self.reaches(lambda: not self._waiting()):
            raise Violation(f"answers: no reply to {self._waiting()[0].unanswered[0]}")

    def reaches(self, condition: Callable[[], object]) -> bool:
        """Let time pass until a condition holds; return False if it never does."""
        for _ in range(PATIENCE_US // POLL_US):
            if condition():
                return True
            self.world.run_for(POLL_US)
        return False

    def _waiting(self) -> list[Client]:
        for client in self.clients:
            for request in client.read() if client.conversation.received else ():
                if request.task and client.is_open:
                    self._send_note(request, request.task)
        return [it for it in self.clients if it.unanswered and it.is_open]

    def _send_note(self, pop: Request, task: bytes) -> None:
        """Note a task on a connection of its own. The node and the form take turns."""
        number = len(self.requests)
        pop.note = pop.note_of(task, [*Form][number % len(Form)])
        node_id = self.node_at(number if self.world.standalone else 0)
        client = self._connect(node_id)
        client.unanswered.append(pop.note)
        self.requests.append(pop.note)
        self.world.later(0, node_id, client.conversation.send, pop.note.encode(b"%d" % number))

    def _connect(self, node_id: int) -> Client:
        self.clients.append(Client(self.world.connect(node_id)))
        return self.clients[-1]

    def _pipeline(self, node_id: int) -> Client:
        if node_id not in self._pipelines or not self._pipelines[node_id].is_open:
            self._pipelines[node_id] = self._connect(node_id)
        return self._pipelines[node_id]

    def _configure(self, setting: str) -> None:
        self.world.setting_revisions += 1
        conversation = self.world.connect(1)
        conversation.send(f"CONFIG SET {setting}")
        self.reaches(lambda: conversation.received)
        assert conversation.received == b"+OK\r\n", conversation.received


def _open(setup: Setup) -> simulated.World:
    conditions = Conditions(
        turn_us=(0, 40),
        network_us=(0, setup.latency_us // 2),
        disk_us=(setup.latency_us // 2, setup.latency_us),
        check_ticks=10,
    )
    if setup.has_short_log:
        conditions.retention_bytes = conditions.tail_bytes = 1024
        conditions.segment_bytes = 64 * 1024
    groups = 1 + (setup.nodes > REPLICAS)
    protocol = features.COUNTED_RETURNS - 1 if setup.is_outdated else PROTOCOL
    world = reopened(groups, setup.nodes, setup.seed, conditions, REPLICAS, 0, setup.mode, protocol)
    assert world.table.protocol == protocol
    world.tick(3)
    return world
