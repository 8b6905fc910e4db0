"""A front with a replica confirms its own reads, so that the leader asks nobody."""

import pytest

from eraft import features, limits
from eraft._impl import frames
from eraft.errors import ProtocolError
from eraft.node.relay import relay_frames
from tests.node.relay.fronts import FRONT, answer, gid_of, intercept, leader_of, replies, shard_of
from tests.sim.conditions import Conditions
from tests.sim.conversation import encoded
from tests.sim.opening import reopened

pytestmark = pytest.mark.slow


def followers_of(world):
    members = world.table.groups[gid_of(world)].node_ids
    return [it for it in members if it != leader_of(world)]


def rounds(world):
    return shard_of(world).raft._leadership.reads.context


def rounds_for_a_read(world, front):
    client = world.connect(front)
    answer(world, client, "SET k v")
    before = rounds(world)
    assert answer(world, client, "GET k") == replies(b"v")
    return rounds(world) - before


def test_only_a_front_without_a_replica_needs_a_round(world):
    assert rounds_for_a_read(world, followers_of(world)[0]) == 0
    assert rounds_for_a_read(world, FRONT) == 1


@pytest.mark.parametrize(
    ("nodes", "protocol"), [(5, features.READ_WITNESSES), (3, features.READ_WITNESSES - 1)]
)
def test_five_voters_and_an_unfinished_upgrade_need_a_round(nodes, protocol):
    world = reopened(1, nodes, 2, Conditions(), mode="standalone", protocol=protocol)
    assert rounds_for_a_read(world, followers_of(world)[0]) == 1


def ask_old_leader(world, old, front, witness):
    """Return the answers of a leader that is cut off to a GET with this witness."""
    answers = intercept(world, old, frames.RELAYED)
    attempt = relay_frames.READS, 0, 1, 1, 1
    body = relay_frames.encode_request(attempt, 0, encoded(b"GET", b"{db0}k"), [], witness)
    with world.acting(old):
        world.inbounds[old].take(front, frames.RELAY, body)
    world.settle()
    return [relay_frames.decode_answer(body)[2] for _, body in answers]


@pytest.mark.parametrize("wrong", ["", "group", "term", "node"])
def test_a_leader_that_is_cut_off_trusts_only_a_fitting_witness(world, ask, wrong):
    ask("SET k v")
    old, front, gid = leader_of(world), followers_of(world)[0], gid_of(world)
    replica = world.nodes[front].replicas[gid]
    world.isolate(old)
    witness = gid + (wrong == "group"), replica.replica_id, replica.raft.term + (wrong == "term")
    sender = FRONT if wrong == "node" else front
    assert ask_old_leader(world, old, sender, witness) == ([] if wrong else [replies([b"v"])])


def test_a_witnessed_read_waits_until_all_that_is_committed_is_applied(world, ask, monkeypatch):
    ask("SET k old")
    reader, shard = world.connect(followers_of(world)[0]), shard_of(world)
    with monkeypatch.context() as patch:
        patch.setattr(limits, "APPLY_WORK_BYTES", 0)
        for client, command in (world.connect(FRONT), "SET k new"), (reader, "GET k"):
            client.send(command)
            for _ in range(30):  # the world would never settle
                world.step()
            assert shard.applying.applied < shard.raft.commit
    assert answer(world, reader) == replies(b"new")


def test_each_batch_has_the_term_of_its_own_time(world):
    old, gid = leader_of(world), gid_of(world)
    front, successor = followers_of(world)
    client, raft = world.connect(front), world.nodes[front].replicas[gid].raft
    answer(world, client, "GET k")
    old_term = raft.term
    with world.acting(old) as node:
        node.replicas[gid].raft.transfer_leadership(world.nodes[successor].replicas[gid].replica_id)
        node.turn.touch(node.replicas[gid])
    world.until(lambda: world.ready(gid) and leader_of(world) == successor)
    sent = intercept(world, front, frames.RELAY)
    client.ask("GET k")
    assert raft.term > old_term
    assert relay_frames.decode_request(sent[0][1])[4] == (gid, raft.replica_id, raft.term)


def test_a_witness_that_is_cut_off_is_malformed():
    attempt = relay_frames.READS, 0, 1, 1, 1
    body = relay_frames.encode_request(attempt, 0, b"", [], (1, 2, 3))
    with pytest.raises(ProtocolError, match="no witness has 19 bytes"):
        relay_frames.decode_request(body[:-1])
