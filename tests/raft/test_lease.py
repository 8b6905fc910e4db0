"""Leader leases (dissertation, section 6.4.1), in one replica."""

from random import Random
from typing import Any

import pytest

from eraft import limits
from eraft.errors import ConfigError
from eraft.raft import Config, Leasing, Reason, Role
from eraft.types import ConfState, Message, MessageKind
from tests.raft.changes import change
from tests.raft.solo import Solo

HEARTBEAT, HEARTBEAT_REPLY = MessageKind.HEARTBEAT, MessageKind.HEARTBEAT_REPLY
TIMEOUT_NOW, VOTE = MessageKind.TIMEOUT_NOW, MessageKind.VOTE
MOMENT_S = 0.001


class Timed(Solo):
    """A replica with leases. The test sets its clock."""

    def __init__(self, size: int = 3, was_enabled: bool = False) -> None:
        self.now_s = 100.0
        self.leasing = Leasing(lambda: self.now_s, was_enabled)
        self.leasing.enabled = True
        super().__init__(size, leasing=self.leasing)

    def sent(self, kind: MessageKind) -> list[Message]:
        messages = [m for it in self.settle() for m in (*it.messages, *it.persisted_messages)]
        return [message for message in messages if message.kind == kind]

    def beat(self) -> int:
        """Send heartbeats as leader, a moment later. Return their stamp."""
        self.now_s += MOMENT_S
        self.raft.broadcast_commit()
        return self.sent(HEARTBEAT)[-1].hint

    def echo(self, stamp: int, *peers: int) -> None:
        for peer in peers:
            self.hear(HEARTBEAT_REPLY, peer, hint=stamp)

    def promise(self, stamp: int) -> int:
        """Follow replica 2 in term 1. Return the echo of its stamp."""
        self.hear(HEARTBEAT, 2, term=1, hint=stamp)
        return self.sent(HEARTBEAT_REPLY)[-1].hint

    def time_out(self) -> None:
        for _ in range(2 * self.config.election_ticks):
            self.raft.tick()

    def votes(self, **fields: Any) -> bool:
        """Return whether replica 3 gets the vote in term 2."""
        self.hear(VOTE, 3, term=2, **fields)
        return any(not reply.reject for reply in self.sent(MessageKind.VOTE_REPLY))


def leader(size: int = 3) -> Timed:
    """Return a leader with a lease."""
    solo = Timed(size)
    solo.lead()
    solo.echo(solo.beat(), *solo.peers())
    assert solo.raft.has_lease
    return solo


# The leader


def test_a_read_within_the_lease_needs_no_message() -> None:
    solo = leader()
    read_id = solo.raft.read_index()
    ready = solo.take()
    assert (ready.reads, [*ready.messages]) == ([(read_id, 1)], [])


def test_a_lease_needs_the_promises_of_a_quorum() -> None:
    solo = Timed(5)
    solo.lead()
    stamp = solo.beat()
    solo.echo(stamp, 2, 2)
    solo.echo(0, 3, 4)  # these have not enabled leases
    solo.echo(2**64 - 1, 3, 4)
    assert not solo.raft.has_lease
    solo.echo(stamp, 5)
    assert solo.raft.has_lease


def test_a_lease_counts_from_the_sending() -> None:
    solo = Timed()
    solo.lead()
    stamp = solo.beat()
    solo.now_s += limits.LEASE_S - MOMENT_S
    solo.beat()
    solo.now_s -= MOMENT_S
    solo.echo(stamp, 2, 3)
    assert solo.raft.has_lease
    solo.now_s += 2 * MOMENT_S
    assert not solo.raft.has_lease


def test_without_a_lease_a_read_takes_a_round_which_wins_one() -> None:
    solo = leader()
    solo.now_s += limits.LEASE_S + MOMENT_S
    read_id = solo.raft.read_index()
    ready = solo.take()
    assert not ready.reads
    solo.hear(HEARTBEAT_REPLY, 2, context=1, hint=ready.messages[0].hint)
    assert solo.take().reads == [(read_id, 1)]
    assert solo.raft.has_lease


def test_a_read_by_the_lease_does_not_overtake_earlier_ones() -> None:
    solo = Timed()
    solo.lead()
    stamp = solo.beat()
    read_ids = [solo.raft.read_index()]
    assert not solo.take().reads
    read_ids.append(solo.raft.read_index())
    solo.echo(stamp, 2)
    read_ids.append(solo.raft.read_index())
    assert [read_id for read_id, _ in solo.take().reads] == read_ids
    solo.leasing.enabled = False
    solo.raft.read_index()
    assert {message.to for message in solo.sent(HEARTBEAT)} == {2, 3}


def test_a_lease_does_not_tell_a_new_leader_what_is_committed() -> None:
    solo = Timed()
    solo.win(2, 3)
    solo.echo(solo.beat(), 2, 3)
    solo.raft.read_index()
    assert not solo.take().reads


def test_a_change_of_the_members_ends_the_lease() -> None:
    solo = leader()
    solo.make_change(change("v4"), 2, 3)
    assert not solo.raft.has_lease
    stamp = solo.beat()
    solo.echo(stamp, 2)
    assert not solo.raft.has_lease
    solo.echo(stamp, 4)
    assert solo.raft.has_lease


def test_a_transfer_ends_the_lease_before_it_begins() -> None:
    solo = leader()
    stamp = solo.beat()
    solo.raft.transfer_leadership(2)
    assert not solo.raft.has_lease
    assert [message.hint for message in solo.sent(TIMEOUT_NOW)] == [stamp]
    assert solo.beat() == 0
    solo.raft.on_unreachable(2)
    solo.echo(stamp, 3)
    assert not solo.raft.transferee and not solo.raft.has_lease
    solo.echo(solo.beat(), 3)
    assert solo.raft.has_lease


# Voters


def test_a_replica_promises_only_if_its_host_allows_that() -> None:
    solo = Timed()
    solo.leasing.enabled = False
    assert solo.promise(50) == 0
    solo.time_out()
    assert solo.votes()


def test_a_promise_outlasts_ticks_terms_and_the_setting() -> None:
    solo = Timed()
    assert solo.promise(50) == 50
    solo.leasing.enabled = False
    solo.now_s += limits.LEASE_PROMISE_S - MOMENT_S
    solo.time_out()
    solo.hear(MessageKind.PRE_VOTE, 3, term=2)
    assert [it.why for it in solo.take().refusals] == [Reason.PROMISED]
    assert not solo.votes()
    assert solo.raft.term == 2 and not solo.votes()
    solo.now_s += 2 * MOMENT_S
    assert solo.votes()


def test_a_replica_does_not_vote_for_itself_within_its_promise() -> None:
    solo = Timed()
    solo.promise(50)
    solo.time_out()
    assert solo.raft.role is Role.FOLLOWER
    solo.now_s += limits.LEASE_PROMISE_S + MOMENT_S
    solo.time_out()
    assert solo.raft.role is Role.PRE_CANDIDATE


@pytest.mark.parametrize(("released", "granted"), [(60, True), (59, False)])
def test_a_transfer_releases_no_later_promise_of_a_voter(released: int, granted: bool) -> None:
    solo = Timed()
    solo.promise(60)
    solo.promise(50)  # this heartbeat was overtaken
    assert solo.votes(hint=released) == granted


@pytest.mark.parametrize(("released", "hints"), [(60, [60, 60]), (59, []), (0, [])])
def test_a_transfer_releases_no_later_promise_of_its_target(released: int, hints: list) -> None:
    solo = Timed()
    solo.promise(60)
    solo.hear(TIMEOUT_NOW, 2, hint=released)
    assert [message.hint for message in solo.sent(VOTE)] == hints


def test_after_a_start_not_even_a_transfer_gets_a_vote() -> None:
    solo = Timed(was_enabled=True)
    solo.now_s += limits.LEASE_PROMISE_S - MOMENT_S
    assert not solo.votes(hint=60)
    solo.now_s += 2 * MOMENT_S
    assert solo.votes()


def test_a_host_that_has_had_leases_needs_a_clock() -> None:
    with pytest.raises(ConfigError, match="needs a clock"):
        Leasing(was_enabled=True)


def test_a_clock_may_be_negative() -> None:
    solo = Solo(1, leasing=Leasing(lambda: -5.0))
    solo.raft.campaign()
    solo.settle()
    assert solo.raft.role is Role.LEADER


def test_equal_settings_stay_equal_with_their_own_default_leasing() -> None:
    settings = {"gid": 1, "replica_id": 1, "conf": ConfState((1,)), "random": Random(1)}
    assert Config(**settings) == Config(**settings)
