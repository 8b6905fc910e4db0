"""Elections, agreement and restarts: the scenarios of MIT 6.824's Raft labs.

They have the same steps and assertions, on whole nodes; sizes and times are in proportion. The
simulator itself always checks the rules that must hold at every moment, such as one leader per term
and the same entries in the same order on all replicas.
"""

from __future__ import annotations

import pytest

from eraft import limits
from eraft.raft.kinds import COMMANDS
from eraft.types import MessageKind
from tests.sim.scenario import GID, Scenario, reliable, reordering, unreliable

pytestmark = pytest.mark.slow


ELECTION_S = limits.ELECTION_TICKS * limits.TICK_S
REQUESTS = (MessageKind.PRE_VOTE, MessageKind.VOTE, MessageKind.APPEND, MessageKind.HEARTBEAT)


def requests(scenario: Scenario) -> int:
    """Return the number of requests that replicas have sent, of both groups of the cluster."""
    return sum(scenario.world.checks.sent[int(kind)] for kind in REQUESTS)


# Elections


def test_initial_election() -> None:
    scenario = Scenario()
    assert scenario.leader
    term = scenario.term
    assert term >= 1
    assert {scenario.replica(node_id).raft.term for node_id in scenario.world.ids} == {term}
    scenario.run(4 * ELECTION_S)
    assert scenario.term == term, "without faults there are no elections"


def test_reelection() -> None:
    scenario = Scenario()
    first = scenario.leader
    scenario.cut_off(first)
    second = scenario.leads_among(scenario.others(first))
    term = scenario.term
    scenario.join(first)
    scenario.run(2 * ELECTION_S)
    assert scenario.leader == second and scenario.term == term, (
        "a node that comes back does not disturb the leader"
    )
    (third,) = scenario.others(first, second)
    scenario.cut_off(second, third)
    scenario.until(lambda: scenario.leader == 0, 4 * ELECTION_S)
    scenario.run(4 * ELECTION_S)
    assert scenario.leader == 0, "without a quorum there is no leader"
    scenario.join(third)
    scenario.world.network.cut(first, second)
    scenario.world.network.cut(second, third)
    assert scenario.leads_among((first, third))
    scenario.join(second)
    scenario.agree()


@pytest.mark.ci
def test_many_elections() -> None:
    scenario = Scenario(nodes=7)
    for _ in range(10):
        away = scenario.rng.sample(scenario.world.ids, 3)
        scenario.cut_off(*away)
        scenario.leads_among(scenario.others(*away))
        scenario.join(*away)
    scenario.agree()


# Agreement


def test_basic_agreement() -> None:
    scenario = Scenario()
    scenario.agree()
    last = scenario.replica(scenario.leader).raft.last_index
    scenario.run(1)
    assert scenario.replica(scenario.leader).raft.commit == last, (
        "nothing is committed without a command"
    )
    for number in range(1, 4):
        scenario.agree()
        for node_id in scenario.world.ids:
            assert scenario.replica(node_id).raft.commit == last + number


def test_each_command_is_sent_to_each_peer_once() -> None:
    scenario = Scenario()
    scenario.agree()
    size, count = 5000, 10
    before = scenario.world.network.sent_bytes
    conversation = scenario.world.connect(scenario.leader)
    for number in range(count):
        conversation.send(f"SET big{number} " + "x" * size)
        scenario.until(lambda wanted=number + 1: conversation.received.count(b"+OK") == wanted)
    scenario.agree()
    assert scenario.world.network.sent_bytes - before <= 3 * count * size + 50_000


def test_agreement_without_one_follower() -> None:
    scenario = Scenario()
    scenario.agree()
    leader = scenario.leader
    away = scenario.others(leader)[0]
    scenario.cut_off(away)
    scenario.agree(4, scenario.others(away))
    scenario.run(2 * ELECTION_S)
    scenario.agree(2, scenario.others(away))
    scenario.join(away)
    scenario.agree(2)


def test_no_agreement_without_a_quorum() -> None:
    scenario = Scenario(nodes=5, clients=2)
    scenario.agree()
    leader = scenario.leader
    commit = scenario.replica(leader).raft.commit
    away = scenario.others(leader)[:3]
    scenario.cut_off(*away)
    lost = scenario.ask(leader, [("APPEND", scenario.key)], client=1)
    scenario.run(2 * ELECTION_S)
    for node_id in scenario.world.ids:
        assert scenario.replica(node_id).raft.commit <= commit
    scenario.join(*away)
    scenario.agree()
    log = scenario.replica(scenario.leader).raft.log
    kinds = [log.kind(index) for index in range(commit + 1, log.last_index + 1)]
    assert kinds.count(COMMANDS) in (1, 2), "the lost write is there once, or not at all"
    scenario.agree()
    scenario.until(lambda: not lost.waiting)
    scenario.check_outcome()


def test_concurrent_starts() -> None:
    scenario = Scenario(clients=5)
    leader, term = scenario.leader, scenario.term
    for client in range(5):
        scenario.ask(leader, [("APPEND", scenario.key)], client)
    scenario.until(lambda: not any(client.waiting for client in scenario.clients))
    assert scenario.term == term
    assert [client.executed for client in scenario.clients] == [1] * 5
    scenario.check_outcome()


def test_a_leader_rejoins_with_entries_that_were_never_committed() -> None:
    scenario = Scenario(clients=2)
    scenario.agree()
    first = scenario.leader
    scenario.cut_off(first)
    scenario.ask(first, [("APPEND", scenario.key)] * 3, client=1)
    second = scenario.leads_among(scenario.others(first))
    scenario.agree(1, scenario.others(first))
    scenario.cut_off(second)
    scenario.join(first)
    scenario.world.network.cut(first, second)
    scenario.agree(1, scenario.others(second), 20)
    scenario.join(second)
    scenario.agree()
    scenario.check_outcome()


def test_long_divergent_logs_are_repaired_fast() -> None:
    scenario = Scenario(nodes=5, clients=2)
    scenario.agree()
    first = scenario.leader
    one, *rest = scenario.others(first)
    scenario.part(first, one)
    for _ in range(50):
        scenario.ask(first, [("APPEND", scenario.key)], client=1)
    scenario.leads_among(rest)
    scenario.agree(50, rest)
    second = scenario.leader
    third, fourth = [node_id for node_id in rest if node_id != second]
    scenario.part(second, third)
    scenario.world.network.cut(fourth, first)
    for _ in range(50):
        scenario.ask(second, [("APPEND", scenario.key)], client=1)
    scenario.run(ELECTION_S / 2)
    before = scenario.world.checks.sent[int(MessageKind.APPEND)]
    scenario.world.heal()
    scenario.crash(second)
    scenario.part(first, one, fourth)
    scenario.agree(1, (first, one, fourth), 20)
    scenario.restart(second)
    scenario.world.heal()
    scenario.agree(1)
    assert scenario.world.checks.sent[int(MessageKind.APPEND)] - before < 120, (
        "entries are not sent one by one"
    )
    scenario.check_outcome()


def test_messages_are_few() -> None:
    scenario = Scenario()
    scenario.agree()
    leader = scenario.leader
    before = requests(scenario)
    conversation = scenario.world.connect(leader)
    count = 10
    conversation.send(*(f"SET key{number} 1" for number in range(count)))
    scenario.until(lambda: conversation.received.count(b"+OK") == count)
    assert requests(scenario) - before <= (count + 1 + 3) * 3
    before = requests(scenario)
    scenario.run(1)
    # Two groups, two followers each, a heartbeat every two ticks.
    assert requests(scenario) - before <= 2 * 2 * 10 + 4
    before = requests(scenario)
    scenario.crash(leader)
    scenario.leads_among(scenario.others(leader))
    assert requests(scenario) - before <= 2 * 30


# Restarts


def test_all_restart_then_each_leader_then_each_follower() -> None:
    scenario = Scenario()
    scenario.agree()
    scenario.crash(*scenario.world.ids)
    scenario.restart(*scenario.world.ids)
    scenario.agree()
    for _ in range(2):
        leader = scenario.leader
        scenario.crash(leader)
        scenario.agree(1, scenario.others(leader))
        scenario.restart(leader)
        scenario.agree()
    away = scenario.others(scenario.leader)[0]
    scenario.crash(away)
    scenario.agree(2, scenario.others(away))
    scenario.restart(away)
    scenario.agree()


@pytest.mark.ci
def test_more_restarts_in_turn() -> None:
    scenario = Scenario(nodes=5)
    for _ in range(4):
        scenario.agree()
        leader = scenario.leader
        one, two, three, four = scenario.others(leader)
        scenario.crash(one, two)
        scenario.agree(1, (leader, three, four))
        scenario.crash(leader, three, four)
        scenario.restart(one, two)
        scenario.run(ELECTION_S)
        scenario.restart(three)
        scenario.agree(1, (one, two, three), 20)
        scenario.restart(leader, four)
    scenario.agree()
    scenario.check_outcome()


def test_a_cut_off_leader_and_a_crashed_follower() -> None:
    scenario = Scenario()
    scenario.agree()
    leader = scenario.leader
    one, two = scenario.others(leader)
    scenario.cut_off(two)
    scenario.agree(1, (leader, one))
    scenario.crash(leader, one)
    scenario.join(two)
    scenario.restart(leader)
    scenario.agree(1, (leader, two), 20)
    scenario.restart(one)
    scenario.agree()


# Figure 8 of the Raft paper


@pytest.mark.ci
@pytest.mark.parametrize("network", [reliable, unreliable, reordering])
def test_figure_8(network: object) -> None:
    """Leaders fail at random moments, often with entries that only they have; few nodes are up."""
    scenario = Scenario(nodes=5, seed=8, clients=3)
    scenario.world.conditions = network()  # type: ignore[operator]
    by_crash = network is reliable
    away: set[int] = set()
    for round_number in range(100):
        for client in range(3):
            if scenario.clients[client].waiting:
                scenario.clients[client].leave("does not wait")
            nodes = sorted(scenario.world.nodes)
            scenario.ask(scenario.leader or nodes[0], [("APPEND", scenario.key)], client)
        # Mostly a short time: the entry is on few disks when its leader fails.
        scenario.run(0.01 * scenario.rng.randint(1, 5) if scenario.rng.random() < 0.9 else 0.3)
        leader = scenario.leader
        if leader and leader not in away and scenario.rng.random() < 0.5:
            away.add(leader)
            (scenario.crash if by_crash else scenario.cut_off)(leader)
        if len(away) > 2 or round_number % 10 == 9:
            back = scenario.rng.choice(sorted(away)) if away else 0
            if back:
                away.discard(back)
                (scenario.restart if by_crash else scenario.join)(back)
                for other in away if not by_crash else ():
                    scenario.cut_off(other)
    scenario.check_outcome()


# Unreliable networks


def test_concurrent_commands_over_an_unreliable_network() -> None:
    scenario = Scenario(nodes=5, clients=5, conditions=reliable())
    scenario.world.conditions = unreliable()
    for _ in range(40):
        for client in range(5):
            if not scenario.clients[client].waiting:
                scenario.clients[client].send([("APPEND", scenario.key)])
        scenario.run(0.1)
    scenario.check_outcome()
    assert sum(client.executed for client in scenario.clients) > 100


@pytest.mark.ci
@pytest.mark.parametrize("network", [reliable, unreliable])
def test_churn(network: object) -> None:
    """Every acknowledged write is there in the end."""
    scenario = Scenario(nodes=5, seed=5, clients=3)
    scenario.world.conditions = network()  # type: ignore[operator]
    for _ in range(20):
        one = scenario.rng.choice(scenario.world.ids)
        match scenario.rng.randrange(5):
            case 0:
                scenario.cut_off(one)
            case 1 | 2:
                scenario.join(one)
            case 3:
                scenario.crash(one)
            case _:
                scenario.restart(*scenario.world.ids)
        for _ in range(7):
            for client in scenario.clients:
                if not client.waiting and scenario.world.nodes:
                    client.send([("APPEND", scenario.key)])
            scenario.run(0.1)
            for client in scenario.clients:
                if client.waiting and scenario.rng.random() < 0.1:
                    client.leave("does not wait")
    scenario.check_outcome()
    assert sum(client.executed for client in scenario.clients) > 20


def test_a_scenario_has_its_group_on_every_node() -> None:
    scenario = Scenario(nodes=5)
    assert all(GID in node.replicas for node in scenario.world.nodes.values())
