"""Proposals that a follower forwards: applied at most once, and never wrongly called unapplied."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from types import SimpleNamespace

import pytest

from eraft import features, limits
from eraft._impl import frames
from eraft.errors import NotApplied, NotLeader, OutcomeUnknown, Overloaded, ProtocolError
from tests.node.hosted_groups import GID, Answers, add, bootstrapped, followers, read, replica
from tests.sim.world import World

pytestmark = pytest.mark.slow


def forward(world: World, node_id: int, amount: int = 1, padding: bytes = b"") -> Answers:
    answers = Answers()
    with world.acting(node_id) as node:
        payload = b"n %d %b" % (amount, padding)
        try:
            node.forwarding.request(replica(world, node_id), payload, answers.take, answers.take)
        except NotApplied as error:
            answers.take(error)
    return answers


@pytest.fixture
def world() -> World:
    world = bootstrapped()
    world.tick(100)  # the leaders are spread
    return world


@pytest.mark.parametrize("size_bytes", [0, 2 * limits.PEER_BULK_BYTES])
def test_every_member_gets_the_reply_of_its_own_state_machine(world, size_bytes):
    for number, node_id in enumerate(world.ids, 1):
        answers = forward(world, node_id, padding=bytes(size_bytes))
        world.until(lambda: bool(answers.found))  # noqa: B023
        assert answers.found == [number]


@pytest.mark.parametrize("slow_us", [0, 3000])
def test_a_reply_waits_for_no_heartbeat_even_if_others_made_the_majority(world, slow_us):
    follower = followers(world)[0]
    world.slow_us[follower] = slow_us
    for number in range(1, 6):
        answers = forward(world, follower)
        world.run_for(int(limits.APPLY_DELAY_S * 1e6) - 1)
        assert answers.found == [number]


def test_a_refusal_of_the_leader_keeps_its_kind(world):
    replica(world, world.leader(GID)).reserved = True
    answers = forward(world, followers(world)[0])
    world.until(lambda: bool(answers.found))
    assert answers.kinds() == [Overloaded]


def test_a_node_that_no_longer_leads_names_the_leader(world):
    leader, (follower, other) = world.leader(GID), followers(world)
    misled, answers = SimpleNamespace(following=True, leader_node=other, gid=GID), Answers()
    with world.acting(follower) as node:
        node.forwarding.request(misled, b"n 1 ", answers.take, answers.take)
    world.until(lambda: bool(answers.found))
    assert answers.kinds() == [NotLeader]
    assert answers.found[0].leader == world.nodes[leader].address.client


@pytest.mark.parametrize("is_deposed_leader", [False, True])
def test_a_proposal_ends_if_apply_raises_at_its_member_alone(world, is_deposed_leader):
    world.checks.turned = lambda *_: None  # it forbids any quarantine
    node_id = world.leader(GID) if is_deposed_leader else followers(world)[0]
    asked = replica(world, node_id)
    asked.state_machine.apply = lambda *_: 1 / 0
    answers = forward(world, node_id)
    if is_deposed_leader:
        with world.acting(node_id):
            asked.process_ready()
            asked.raft.step_down("the test says so")
    world.until(lambda: asked.retired)
    assert answers.kinds() == [OutcomeUnknown]


def test_silence_of_the_leader_is_an_unknown_outcome(world):
    leader, follower = world.leader(GID), followers(world)[0]
    answers = forward(world, follower)
    world.crash(leader)
    world.until(lambda: bool(answers.found))
    assert answers.kinds() == [OutcomeUnknown]


def test_an_entry_that_another_leader_has_overwritten_is_not_applied(world):
    leader, follower = world.leader(GID), followers(world)[0]
    led = replica(world, leader)
    send = world.nodes[leader].forwarding._channel.send

    def answer_only(node_id, kind, body):  # the leader dies between its answer and its append
        world.isolate(leader)
        world.nodes[follower].relays.channel.handlers[kind](leader, body)
        send(node_id, kind, body)

    world.nodes[leader].forwarding._channel.send = answer_only
    before, answers = led.raft.last_index, forward(world, follower)
    world.until(lambda: bool(answers.found))
    assert led.raft.last_index > before
    assert answers.kinds() == [NotApplied]
    world.heal()
    assert read(world, leader) == 0


def test_a_leader_of_an_earlier_release_is_named_and_gets_no_frame(world):
    leader, follower = world.leader(GID), followers(world)[0]
    node = world.nodes[follower]
    old = replace(node.table.nodes[leader], protocol=features.FORWARDING - 1)
    node.table = replace(node.table, nodes={**node.table.nodes, leader: old})
    (error,) = forward(world, follower).found
    assert isinstance(error, NotLeader)
    assert error.leader == old.client


def test_a_follower_sends_a_bounded_amount(world):
    follower, padding = followers(world)[0], bytes(limits.UNAPPLIED_BYTES // 2)
    assert [forward(world, follower, 1, padding).kinds() for _ in range(3)] == [
        [],
        [],
        [Overloaded],
    ]


@pytest.mark.parametrize(
    ("kind", "body"),
    [(frames.FORWARD, b"short"), (frames.FORWARDED, b"short"), (frames.FORWARDED, b"\xff" * 25)],
)
def test_malformed_frames_are_refused(world, kind, body):
    with pytest.raises(ProtocolError):
        world.inbounds[1].take(2, kind, body)


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(5))
def test_outcomes_are_true_through_crashes_and_partitions(world, seed):
    """Each proposal adds a digit of its own, so the total says how often each was applied."""
    rng, asked = Random(seed), []
    for number in range(150):
        node_id = rng.choice(world.ids)
        asked.append((world.nodes[node_id], forward(world, node_id, 10**number)))
        world.run_for(rng.choice((0, 100, 300, 1000, 200_000)))
        victim, chance = world.leader(GID) or node_id, rng.random()
        if chance < 0.05:
            world.crash(victim)
            world.start(victim)
        elif chance < 0.12:
            world.isolate(victim)
        elif chance < 0.35:
            world.heal()
    world.heal()
    alive = [answers for node, answers in asked if world.nodes[node.node_id] is node]
    world.until(lambda: all(it.found for it in alive) and world.ready(GID))
    last = add(world, world.leader(GID), 0)
    world.until(lambda: bool(last.found))
    times = [int(it) for it in f"{read(world, 1):0150d}"[::-1]]
    assert max(times) == 1
    for count, (_, answers) in zip(times, asked, strict=True):
        assert len(answers.found) <= 1
        for found in answers.found:
            assert isinstance(found, OutcomeUnknown) or count == isinstance(found, int)
