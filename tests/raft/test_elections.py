"""Elections in a whole group: the 2A scenarios of MIT 6.824, and pre-vote."""

import pytest

from eraft.raft import Role
from tests.raft.network import Faults, Network


def terms(net: Network) -> set[int]:
    return {host.raft.term for host in net.hosts.values() if host.raft is not None}


def roles(net: Network) -> list[Role | None]:
    return [host.role for host in net.hosts.values()]


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 2, 3, 5, 7])
def test_initial_election(size: int) -> None:
    net = Network(size, seed=size)
    leader = net.leader()
    assert roles(net).count(Role.LEADER) == 1
    net.run(1)
    before = terms(net)
    assert len(before) == 1
    assert min(before) >= 1
    net.run(200)
    assert terms(net) == before, "without faults no replica starts a new term"
    assert net.leaders() == [leader]


def test_reelection() -> None:
    net = Network(3, seed=1)
    first = net.leader()
    net.isolate(first.replica_id)
    second = net.leader()
    assert second is not first
    term = second.raft.term  # type: ignore[union-attr]
    net.heal()
    net.run(50)
    assert net.leader() is second
    assert terms(net) == {term}, "the old leader comes back without a new term"
    # Without a quorum no replica leads: the leader notices that it hears from no other.
    net.partition()
    net.run(40)
    assert net.leaders() == []
    net.partition([1, 2])
    assert net.leader().replica_id in (1, 2)
    net.heal()
    net.leader()


def test_many_elections() -> None:
    net = Network(7, seed=2)
    net.leader()
    for _ in range(10):
        net.isolate(*net.rng.sample(list(net.hosts), k=3))
        net.leader()
        net.heal()
        net.leader()


def test_a_stalled_disk_behind_live_heartbeats() -> None:
    """The leader's disk stops writing. Once it steps down, the others continue without it."""
    net = Network(3, seed=9)
    stalled = net.leader()
    net.agree(3)
    stalled.stalled_until = net.now + 400
    # Replication does not depend on the leader's disk: the others are a quorum without it.
    net.agree(2)
    assert stalled.role is Role.LEADER
    assert stalled.raft is not None
    assert stalled.raft.durable_index < stalled.raft.commit
    assert stalled.raft.applied == stalled.raft.durable_index
    stalled.raft.may_campaign = False
    stalled.call(stalled.raft.step_down, "disk stalls")
    net.agree(2)
    assert net.leaders()[-1] is not stalled
    net.run(400)
    net.agree(3)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_elections_end_on_a_bad_network(seed: int) -> None:
    net = Network(5, seed, Faults(drop=0.1, delay=(0.0, 0.5), late=0.1))
    for _ in range(5):
        net.leader(ticks=600)
        net.isolate(*net.rng.sample(list(net.hosts), k=2))
        net.leader(ticks=600)
        net.heal()


def test_count_of_messages() -> None:
    """MIT 6.824, Count: an election and an idle group need few messages."""
    net = Network(3, seed=10)
    net.leader()
    assert net.messages <= 30
    net.run(20)
    before = net.messages
    net.run(20)  # one second
    assert net.messages - before <= 60


def test_a_transfer_loses_no_command_and_is_fast() -> None:
    net = Network(3, seed=3)
    net.agree(3)
    for _ in range(5):
        old = net.leader()
        target = old.replica_id % 3 + 1
        old.propose(net.payload())
        old.transfer(target)
        net.run_until(lambda: net.hosts[target].role is Role.LEADER, 3, "a handover")  # noqa: B023
        net.run(3)
        assert net.leaders() == [net.hosts[target]]
    net.agree(3)
