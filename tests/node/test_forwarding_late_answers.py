"""Forwarded proposals whose answer from the leader comes late, or never."""

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.errors import NotApplied, OutcomeUnknown
from tests.node.hosted_groups import GID, Answers, bootstrapped, followers, replica

pytestmark = pytest.mark.slow


def settled():
    """Return a cluster, the leader of its group, and a follower."""
    world = bootstrapped()
    world.tick(100)  # the leaders are spread
    return world, world.leader(GID), followers(world)[0]


def forward(world, node_id, padding=b""):
    answers = Answers()
    with world.acting(node_id) as node:
        asked = replica(world, node_id)
        node.forwarding.request(asked, b"n 1 " + padding, answers.take, answers.take)
    return answers


def outcome(world, answers):
    world.until(lambda: bool(answers.found))
    return answers.found[0]


def hold_answer(world, leader, follower, then=lambda: None):
    """Forward a proposal, and delay the leader's answer. Return a function that delivers it."""
    held, answers = [], forward(world, follower)
    channel = world.nodes[leader].relays.channel

    def hold(node_id, kind, body):
        held.append(body)
        del channel.send
        then()

    def deliver():
        with world.acting(follower):
            world.inbounds[follower].take(leader, frames.FORWARDED, held[0])
        return answers

    channel.send = hold
    world.until(lambda: bool(held))
    return deliver


def test_a_follower_forwards_again_after_the_most_that_it_may_send_was_lost():
    world, _, follower = settled()
    answers = forward(world, follower, bytes(limits.UNAPPLIED_BYTES))
    world.isolate(follower)
    assert isinstance(outcome(world, answers), OutcomeUnknown)
    world.heal()
    world.until(lambda: replica(world, follower).following)
    assert outcome(world, forward(world, follower)) == 1


def test_an_answer_to_an_earlier_process_decides_no_proposal_of_the_next():
    world, leader, follower = settled()
    deliver = hold_answer(world, leader, follower)
    world.crash(follower)
    world.start(follower)
    world.until(lambda: replica(world, follower).following)
    answers = forward(world, follower)
    deliver()
    assert outcome(world, answers) == 2


def test_an_answer_that_comes_in_a_later_term_does_not_claim_the_next_leader_s_entry():
    world, leader, follower = settled()
    raft = replica(world, follower).raft
    term = raft.term
    deliver = hold_answer(world, leader, follower, then=lambda: world.isolate(leader))
    world.slow_us = dict.fromkeys(world.ids, 60_000)  # an election outlasts a tick
    world.until(lambda: raft.term > term)
    assert isinstance(outcome(world, deliver()), NotApplied)
