"""Orders of events that random seeds reach only rarely. Planted bugs name these tests."""

import pytest

from eraft import limits
from eraft._impl import entry_log, frames, hashing
from eraft.metaserver.operations import Move
from eraft.node.inbound import Inbound
from eraft.shardkv.ownership import State
from eraft.types import EntryKind, Message, MessageKind
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import World

BUCKET = hashing.bucket_of(b"k")


def ask_behind_a_freeze(world: World, client: Conversation, *commands: str) -> bytes:
    """Move the key `k`, and send commands whose entry follows the freeze. Return the replies."""
    node, source = world.nodes[1], world.table.owner(BUCKET)
    proposed: list[bytes] = []
    world.on_proposal = lambda _, payload: proposed.append(payload)
    with world.acting(1):
        node.meta.request(Move(3 - source, ((BUCKET, BUCKET),)), lambda answer: None)
    while not any(b"_FREEZE" in payload for payload in proposed):
        world.run_for(100)
    client.received = b""
    client.send(*commands)
    ownership = node.replicas[3 - source].state_machine.ownership
    world.until(lambda: ownership.states[BUCKET] == State.OWNED and client.client.answered)
    world.tick()
    assert node.counters["writes_rejected"] == 1
    return client.received


def two_groups() -> World:
    return opened(2, nodes=1, conditions=Conditions(disk_us=(300, 300)))


def test_a_rejected_request_keeps_its_token_in_the_new_group() -> None:
    world = two_groups()
    client, request = world.connect(1), "ERAFT.ONCE k token-of-k INCR k"
    assert ask_behind_a_freeze(world, client, request) == b":1\r\n"
    client.send(request)
    world.tick()
    assert client.received == b":1\r\n:1\r\n"


def test_a_rejected_transaction_keeps_its_condition_in_the_new_group() -> None:
    world = two_groups()
    client, other = world.connect(1), world.connect(1)
    for sender, command in ((other, "SET k 1"), (client, "WATCH k"), (other, "SET k 2")):
        sender.send(command)
        world.tick()
    assert ask_behind_a_freeze(world, client, "MULTI", "INCR k", "EXEC").endswith(b"*-1\r\n")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, 7))
def test_a_postponed_read_is_not_overtaken(seed: int) -> None:
    """Only in some schedules would the second read be answered first."""
    world = opened(seed=seed)
    reader, writer = (world.connect(world.leader(1)) for _ in range(2))
    writer.ask("SET k 1")
    reader.send("GET k")
    reader.client.output_full = True
    world.settle()
    assert reader.client.postponed
    reader.client.output_full = False
    reader.send("GET k")
    writer.send("SET k 2")
    world.tick(2)
    first, second = reader.received.split()[1::2]
    assert first <= second


def test_a_parked_read_is_not_overtaken() -> None:
    world = opened()
    reader, writer = (world.connect(world.leader(1)) for _ in range(2))
    node = world.nodes[reader.node_id]
    writer.ask("MSET {k}cold 1 {k}warm 1")
    node.writing.write_all()
    writer.ask("SET {k}warm 1")  # it is in the overlay
    reader.ask("GET {k}warm")  # until its first reply a client waits among those with large reads
    node.store.read_times.slow, world.conditions.read_us = True, (20_000, 20_000)
    reader.ask("GET {k}cold")
    assert node.replicas[1].reads.deferred.parked
    reader.ask("GET {k}warm")
    writer.ask("MSET {k}cold 2 {k}warm 2")
    world.tick()
    assert reader.received.split()[1::2] == [b"1", b"2", b"2"]


class SteadyFollower:
    """A follower on the fast path. The test gives it the messages of its peers."""

    def __init__(self) -> None:
        world = opened()
        self.leader = world.leader(1)
        self.node_id, self.other = world.others(self.leader)
        world.connect(self.leader).ask("SET k 1", "SET k 2")
        world.tick(2)
        self.node, self.checks = world.nodes[self.node_id], world.checks
        self.raft = self.node.replicas[1].raft
        assert self.raft.leader_node == self.leader

    def append(self, node_id: int, term: int, entries: int) -> None:
        """Receive an append to the end of the log."""
        raft, nodes = self.raft, self.node.replicas[1].members.nodes
        (sender,) = (it for it, its_node in nodes.items() if its_node == node_id)
        message = Message(MessageKind.APPEND, 1, sender, raft.replica_id, term)
        message.index, message.log_term = raft.last_index, raft.log.last_term
        message.entries = entry_log.encode_entry(raft.term, EntryKind.NOOP, b"") * entries
        body = frames.encode_messages(0, [message])[frames.FRAME_HEADER_BYTES + 1 :]
        inbound = Inbound(self.node)
        for frame in inbound.fast_path(node_id).take([(frames.RAFT, body)]):
            inbound.take(node_id, *frame)


def test_the_fast_path_takes_no_append_of_an_earlier_term() -> None:
    follower = SteadyFollower()
    raft, last = follower.raft, follower.raft.last_index
    follower.append(follower.leader, raft.term - 1, entries=1)
    assert raft.last_index == last


def test_the_fast_path_answers_the_leader_whose_append_it_has_logged() -> None:
    follower = SteadyFollower()
    node, term = follower.node, follower.raft.term
    follower.append(follower.leader, term, entries=1)
    record = node.journal.next_record()
    follower.append(follower.other, term + 1, entries=0)
    follower.checks.durable(follower.node_id, record.position)
    node.journal.on_durable(record.position)
    sent = [
        (node_id, message.term)
        for node_id, pieces in node.outbox.take_frames().items()
        for kind, body in frames.FrameReader(limits.PEER_FRAME_BYTES).feed(b"".join(pieces))
        if kind == frames.RAFT
        for message in frames.decode_messages(body)[1]
    ]
    assert sent == [(follower.leader, term)]
