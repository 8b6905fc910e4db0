"""Simulated clients that send random pipelines, on keys of their own.

They look into the nodes to aim at the moments that matter: a key has just expired, its bucket is
being frozen, its leader is about to be deposed, or a node lacks a library of which it has heard.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from eraft._impl import row_codec as codec
from eraft.node.shards.group_clock import CLOCK_STEER_SHARE
from eraft.node.shards.shard_replica import ShardReplica
from tests.sim.check_state import Violation
from tests.sim.clients import Histories, shown
from tests.sim.commands import parse
from tests.sim.conversation import Conversation, encoded
from tests.sim.pipeline_recorder import PipelineRecorder
from tests.sim.portable_random import PortableRandom
from tests.sim.random_pipelines import GETS, LIBRARY, RandomPipelines, Request

CLIENTS: Final = 2
FIRST_CONNECTION: Final = 1 << 40
"""The connections of other clients have lower numbers."""
PAUSE_US: Final = (100_000, 3_000_000)
TTLS_MS: Final = (10, 100, 100, 300, 2000)
MAX_PENDING: Final = 6
"""A connection with more unanswered requests gets no further ones: they are slow to check."""
NEW_KEY_SHARE: Final = 0.2
HANG_UP_SHARE: Final = 0.03
FUNCTIONS_SHARE: Final = 0.5
"""The share of seeds with a library."""
LOAD_PAUSE_US: Final = (500_000, 8_000_000)
LIBRARY_POLL_US: Final = 4_000
LIBRARY_POLLS: Final = 50
"""So often after a FUNCTION LOAD the clients look for a leader that lacks the library."""
LEADER_POLL_US: Final = 25_000
"""Short, as a leader that is cut off runs no script once it has proposed another entry."""


@dataclass(slots=True, frozen=True)
class ExpiryRead:
    """A read that the leader of a term gets once its clock has reached a key's expiry time."""

    request: Request
    node_id: int
    term: int
    at_ms: int


@dataclass(slots=True, frozen=True)
class Connection:
    """The connection of one client to one node."""

    conversation: Conversation
    recorder: PipelineRecorder

    @property
    def usable(self) -> bool:
        """Whether requests on this connection will be answered."""
        return not (self.conversation.closed or self.recorder.broken)

    def close(self) -> None:
        """Hang up. The outcome of unanswered requests stays unknown."""
        self.conversation.on_data = None
        self.conversation.hang_up()


class PipeliningClients:
    """A few clients that use the same key at a time, each with a connection to any node."""

    def __init__(self, histories: Histories, flush: str, rng: PortableRandom) -> None:
        """`flush` is the operation that a FLUSHALL is; without it none is sent."""
        self._world = histories.world
        self._histories = histories
        self._rng = rng
        # In the buckets of other clients' keys, as mostly these move.
        self._keys = [b"piped{%b}" % key.strip(b"{}") for key in histories.of_key]
        histories.pipelined.update({key: [] for key in self._keys})
        self._key = rng.choice(self._keys)
        self._pipelines = RandomPipelines(
            rng, 0, TTLS_MS, flush, histories.paddings, self._world.standalone
        )
        self._connections: dict[tuple[int, int], Connection] = {}
        """By client and node."""
        self._opened = 0
        self._expiry_reads: dict[int, ExpiryRead] = {}
        """By identity of their requests: those without a reply."""
        self._doubtful_values: list[bytes] = []
        """The values that were sent to lost leaders. Each may only be read once it is committed."""
        self._stopped = False

    @property
    def waiting(self) -> bool:
        """Whether a reply is still to come."""
        return any(it.usable and it.recorder.pending for it in self._connections.values())

    def start(self) -> None:
        """Send pipelines from now on."""
        if self._rng.random() < FUNCTIONS_SHARE:
            self._load_library(1)
        self._send_round()
        self._ask_lost_leaders(set())

    def stop(self) -> None:
        """Send nothing more."""
        self._stopped = True

    def on_freeze(self, buckets: range, node_id: int) -> None:
        """Called when a leader proposes to freeze buckets: a write now has to be routed again."""
        keys = [key for key in self._keys if self._world.bucket_of(key) in buckets]
        if keys:
            self._send(0, node_id, self._pipelines.behind_write(self._rng.choice(keys)))

    # Requests

    def _send_round(self) -> None:
        """Send one pipeline, or several at the same time."""
        if self._stopped:
            return
        rng, pipelines = self._rng, self._pipelines
        if rng.random() < NEW_KEY_SHARE:
            self._key = rng.choice(self._keys)
        key = self._key
        for client in rng.sample(range(CLIENTS), rng.choice((1, 1, 1, CLIENTS))):
            self._send(client, self._node_for(key), pipelines.pipeline(key, rng.choice(self._keys)))
        if rng.random() < 0.2:
            self._read_at(rng.choice(self._world.ids), key)
        self._world.later(rng.within(PAUSE_US), 0, self._send_round)

    def _ask_lost_leaders(self, asked: set[tuple[int, int]]) -> None:
        """Send scripts to each leader that is paused or cut off, once per node and term.

        The first script's write is lost if the leader is deposed. Then nobody may have read it.
        """
        world = self._world
        may_be_lost = world.paused or len(world.network.blocked) > 1
        for node_id, leader in self._leaders_of(self._key).items() if may_be_lost else ():
            blocked = sum(node_id == sender for sender, _ in world.network.blocked)
            leadership = node_id, leader.raft.term
            if (blocked > 1 or node_id in world.paused) and leadership not in asked:
                asked.add(leadership)
                requests = self._pipelines.in_one_entry(self._key)
                self._doubtful_values.append(requests[0].operation.value)
                self._send(1, node_id, requests)
        if not self._stopped:
            world.later(LEADER_POLL_US, 0, self._ask_lost_leaders, asked)

    def _node_for(self, key: bytes) -> int:
        """Return a node that serves the key, perhaps a deposed leader; without one any node."""
        fronts = self._world.ids if self._world.standalone else ()
        return self._rng.choice([*self._leaders_of(key), *fronts] or self._world.ids)

    def _leaders_of(self, key: bytes) -> dict[int, ShardReplica]:
        """Return, by node, the replicas that believe that they serve the key as leaders."""
        bucket = self._world.bucket_of(key)
        return {
            node_id: replica
            for node_id, node in self._world.nodes.items()
            for gid, replica in node.replicas.items()
            if gid and replica.serving and replica.state_machine.ownership.served[bucket]
        }

    def _read_at(self, node_id: int, key: bytes) -> None:
        """Read in READONLY mode."""
        self._send(self._rng.randrange(CLIENTS), node_id, self._pipelines.for_follower(key))

    def _send(self, client: int, node_id: int, requests: list[Request]) -> None:
        world = self._world
        if self._stopped or node_id not in world.nodes:
            return
        connection = self._connection(client, node_id)
        if len(connection.recorder.pending) > MAX_PENDING:
            return
        revision = world.nodes[node_id].authenticator._newest
        for request in requests:  # each other revision is a version of the library
            request.min_version = revision - world.setting_revisions
        if world.trace_lines is not None:
            asked = ", ".join(map(_shown, requests))
            world.trace(f"pipelining client {client} asks node {node_id}: {asked}")
        data = connection.recorder.send(requests)
        cut = self._rng.choice((0, self._rng.randrange(len(data))))
        connection.conversation.send(*(part for part in (data[:cut], data[cut:]) if part))

    def _connection(self, client: int, node_id: int) -> Connection:
        connection = self._connections.get((client, node_id))
        if connection is not None:
            if connection.usable and self._rng.random() >= HANG_UP_SHARE:
                return connection
            connection.close()
        self._opened += 1
        recorder = PipelineRecorder(self._histories, FIRST_CONNECTION + self._opened)
        connection = Connection(self._world.connect(node_id), recorder)
        connection.conversation.on_data = lambda: self._on_data(client, connection)
        self._connections[client, node_id] = connection
        return connection

    # Replies

    def _on_data(self, client: int, connection: Connection) -> None:
        world, conversation = self._world, connection.conversation
        data, conversation.received = conversation.received, b""
        node_id = conversation.node_id
        for request, reply in connection.recorder.receive(data):
            if world.trace_lines is not None:
                heard = f"{_shown(request)} -> {shown(reply)}"
                world.trace(f"pipelining client {client} hears from node {node_id}: {heard}")
            expiry = self._expiry_reads.pop(id(request), None)
            if request.operation is None or not request.operation.known:
                continue
            if request.operation.result in self._doubtful_values:
                world.checks.commits.acknowledged(request.operation.result, "a pipelining client")
            if request.ttl_ms:
                self._await_expiry(client, node_id, request.key)
            elif expiry is not None:
                self._check_expired(expiry)
                self._read_at(self._rng.choice(world.others(node_id)), request.key)

    # Expiry

    def _await_expiry(self, client: int, node_id: int, key: bytes) -> None:
        """Read a key as soon as it has expired by the leader's clock, mostly before its removal."""
        leader = self._leaders_of(key).get(node_id)
        if leader is None or (expiry_ms := _expiry_ms(leader, self._world.stored(key))) <= 0:
            return
        read = self._pipelines.after_expiry(key)
        self._expiry_reads[id(read)] = ExpiryRead(read, node_id, leader.raft.term, expiry_ms)
        min_rate = self._world.clock_rate[node_id] * (1 - CLOCK_STEER_SHARE)
        delay_us = int((max(0, expiry_ms - leader.now_ms) + 1) * 1000 / min_rate)
        self._world.later(delay_us, 0, self._send, client, node_id, [read])

    def _check_expired(self, expiry: ExpiryRead) -> None:
        """Check that a read has found the key expired, and that the log's clock says so too.

        Otherwise the key comes back on a replica whose clock is behind. A history shows that only
        by luck, if that replica is asked within a few milliseconds.
        """
        key, found = expiry.request.key, expiry.request.operation.result
        leader = self._leaders_of(key).get(expiry.node_id)
        if leader is None or (leader.raft.term, _expiry_ms(leader, self._world.stored(key))) != (
            expiry.term,
            expiry.at_ms,
        ):
            return
        if found is not None:
            raise Violation(f"expiry: {expiry.request} finds a key that has expired")
        if leader.clock_ms < expiry.at_ms:
            raise Violation(f"expiry: {expiry.request} finds a key expired before the log does")

    # Functions

    def _load_library(self, version: int) -> None:
        """Load the next version. After a failure there is none: it might be overtaken."""
        world = self._world
        if self._stopped or not world.nodes:
            return
        conversation = world.connect(self._rng.choice([*world.nodes]))

        def on_data() -> None:
            found = parse(conversation.received, 0)
            if found is None:
                return
            conversation.hang_up()
            if found[0] == b"pipelines":
                self._pipelines.call_functions()
                world.later(self._rng.within(LOAD_PAUSE_US), 0, self._load_library, version + 1)

        conversation.on_data = on_data
        conversation.send(encoded(b"FUNCTION", b"LOAD", b"REPLACE", LIBRARY % version))
        self._call_at_stale_leader(LIBRARY_POLLS)

    def _call_at_stale_leader(self, polls: int) -> None:
        """Call the function as soon as a leader has heard of a library that it does not have."""
        for node_id, node in self._world.nodes.items():
            if node.authenticator.revision < node.authenticator._newest:
                for key in self._keys:
                    if node_id in self._leaders_of(key):
                        self._send(0, node_id, [self._pipelines.request(key, GETS, "FCALL")])
                        return
        if polls:
            self._world.later(LIBRARY_POLL_US, 0, self._call_at_stale_leader, polls - 1)


def _shown(request: Request) -> str:
    return ", ".join(" ".join(map(shown, words)) for words in request.commands)


def _expiry_ms(replica: ShardReplica, key: bytes) -> int:
    """Return the expiry time in a key's row: 0 without one, -1 if the replica cannot tell yet."""
    return replica.rows.key_index.expiry_ms(codec.data_key(replica.rows.data_prefix, key))
