"""Clients of a replicated store: the scenarios of MIT 6.824's key/value and configuration labs.

They have the same steps and assertions; sizes and times are in proportion. An append of unknown
outcome is not sent again, so it may be there once or not at all.
"""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest

from tests.linear.checker import explain_all
from tests.sim.check_commits import VALUE
from tests.sim.clients import SimulatedClient
from tests.sim.conditions import Conditions
from tests.sim.opening import opened
from tests.sim.scenario import SMALL_LOG, SMALL_LOG_LIMIT_BYTES, Scenario, reliable, unreliable
from tests.sim.table_versions import versions

pytestmark = pytest.mark.slow


ROUNDS = 3
ROUND_S = 4.0


def appends_in_order(scenario: Scenario, key: bytes) -> None:
    """Check that acknowledged appends are there once, and unknown ones at most once.

    The appends of each client must be in the order in which it sent them.
    """
    history = scenario.histories.of_key[key]
    last = max((op for op in history if op.name == "GETRANGE"), key=lambda op: op.called)
    assert isinstance(last.result, bytes)
    found = VALUE.findall(last.result)
    assert b"".join(found) == last.result
    assert len(set(found)) == len(found), "an append is there twice"
    known = {op.value for op in history if op.name == "APPEND" and op.known}
    assert known <= set(found), "an acknowledged append is missing"
    for client in range(1, len(scenario.clients) + 1):
        numbers = [
            int(value[value.index(b".") + 1 : -1])
            for value in found
            if value.startswith(b"<%d." % client)
        ]
        assert numbers == sorted(numbers), "the order of a client is not kept"


def keep_busy(scenario: Scenario, client: SimulatedClient, random_keys: bool) -> None:
    """Let a client append and read, on one key or on random ones."""
    if client.waiting:
        if scenario.rng.random() < 0.005:
            client.leave("the reply takes too long")
        return
    key = scenario.rng.choice(scenario.histories.texts) if random_keys else scenario.key
    name = scenario.rng.choice(("APPEND", "APPEND", "GET"))
    if random_keys:
        name = scenario.rng.choice(("SET", "APPEND", "GET"))
    client.send([(name, key)])


def generic(
    *,
    clients: int,
    nodes: int = 5,
    lossy: bool = False,
    crash: bool = False,
    partitions: bool = False,
    random_keys: bool = False,
    compacting: bool = False,
    seed: int = 1,
) -> Scenario:
    """Run rounds of load with faults. After each round everything is repaired and checked."""
    sizes = SMALL_LOG if compacting else {}
    normal, faulty = reliable(**sizes), (unreliable if lossy else reliable)(**sizes)
    scenario = Scenario(nodes, seed, clients, normal)
    generations = [scenario.generation(node_id) for node_id in scenario.world.ids]
    for _ in range(ROUNDS):
        scenario.world.conditions = faulty
        next_s = 0.0
        end_s = scenario.world.now_s + ROUND_S
        majority = scenario.world.ids
        while scenario.world.now_s < end_s:
            if partitions and scenario.world.now_s > next_s:
                next_s = scenario.world.now_s + 0.8 + 0.2 * scenario.rng.random()
                part = [node_id for node_id in scenario.world.ids if scenario.rng.random() < 0.5]
                scenario.part(*part)
                majority = max(part, scenario.others(*part), key=len)
            for client in scenario.clients:
                keep_busy(scenario, client, random_keys)
            scenario.run(0.05)
        if compacting:
            scenario.compact(majority)
        scenario.world.conditions = normal
        scenario.world.heal()
        if crash:
            scenario.crash(*scenario.world.ids)
            scenario.restart(*scenario.world.ids)
        scenario.until(lambda: not any(client.waiting for client in scenario.clients), 15)
        scenario.agree(1, seconds=20)
        scenario.execute([("GETRANGE", scenario.key)], 20)
        if not random_keys:
            appends_in_order(scenario, scenario.key)
        if compacting:
            assert scenario.log_bytes() <= SMALL_LOG_LIMIT_BYTES
    scenario.check_outcome()
    if compacting and partitions:
        assert [scenario.generation(node_id) for node_id in scenario.world.ids] != generations
    assert sum(client.executed for client in scenario.clients) > 10 * clients
    return scenario


@pytest.mark.system
@pytest.mark.parametrize(
    ("clients", "faults"),
    [
        (1, ""),
        (1, "crash"),
        (1, "partitions"),
        (5, ""),
        (5, "lossy"),
        (5, "partitions"),
        (5, "crash"),
        (5, "lossy crash"),
        (5, "partitions crash"),
        (5, "lossy partitions crash"),
        (1, "compacting crash"),
        (10, "compacting crash"),
        (5, "compacting lossy"),
        (5, "compacting partitions"),
        (5, "compacting lossy crash"),
        (5, "compacting lossy partitions crash"),
    ],
)
def test_clients_on_one_key(clients: int, faults: str) -> None:
    generic(clients=clients, **dict.fromkeys(faults.split(), True))


@pytest.mark.system
@pytest.mark.parametrize("compacting", [False, True])
def test_many_clients_many_nodes_any_key_all_trouble(compacting: bool) -> None:
    generic(
        clients=15,
        nodes=7,
        lossy=True,
        crash=True,
        partitions=True,
        random_keys=True,
        compacting=compacting,
        seed=2,  # with the first one, the faults leave time for hardly any command
    )


@pytest.mark.ci
@pytest.mark.parametrize("compacting", [False, True])
def test_a_thousand_appends_take_less_than_33_ms_each(compacting: bool) -> None:
    conditions = reliable(**(SMALL_LOG if compacting else {}))
    conditions.disk_us = (500, 3_000)
    scenario, count = Scenario(conditions=conditions), 1000
    client = scenario.clients[0]
    client.go_to(scenario.leader)
    started_s = scenario.world.now_s
    while client.executed < count:
        if not client.waiting:
            client.send([("APPEND", scenario.key)])
        scenario.world.run_for(1_000)
    assert (scenario.world.now_s - started_s) / count < 0.033
    assert bool(scenario.compacted(scenario.leader)) == compacting


def test_one_key_over_an_unreliable_network() -> None:
    scenario = Scenario(clients=5)
    scenario.world.conditions = unreliable()
    for _ in range(10):
        for client in scenario.clients:
            scenario.until(lambda client=client: not client.waiting)
            client.send([("APPEND", scenario.key)])
    scenario.until(lambda: not any(client.waiting for client in scenario.clients))
    scenario.check_outcome()
    scenario.execute([("GETRANGE", scenario.key)])
    appends_in_order(scenario, scenario.key)


@pytest.mark.ci
def test_one_partition() -> None:
    """The majority goes on. The minority executes nothing until the partition ends."""
    scenario = Scenario(nodes=5, clients=3)
    scenario.agree()
    leader = scenario.leader
    one, *majority = scenario.others(leader)
    scenario.part(leader, one)
    scenario.leads_among(majority)
    scenario.execute([("SET", scenario.key)], client=0)
    write = scenario.ask(leader, [("SET", scenario.key)], client=1)
    read = scenario.ask(one, [("GET", scenario.key)], client=2)
    scenario.run(1)
    assert not write.executed and not read.executed, "no quorum, no answer"
    scenario.execute([("GET", scenario.key), ("SET", scenario.key)], client=0)
    scenario.world.heal()
    for client in (1, 2):
        scenario.until(lambda client=client: not scenario.clients[client].waiting, 3)
        scenario.execute([("SET" if client == 1 else "GET", scenario.key)], 3, client)
    scenario.execute([("GET", scenario.key)], client=0)
    scenario.check_outcome()


# Old configurations


@pytest.mark.ci
def test_old_configurations_stay_as_they_were_whoever_is_down() -> None:
    world = opened(groups=4, conditions=Conditions())
    newest = world.nodes[1].table.version
    assert newest > 5
    expected = versions(world, 1, newest)
    assert all(re.search(r"version", str(table)) for table in expected)
    for away in world.ids:
        world.crash(away)
        world.until(lambda: world.leader(0) != 0)
        for node_id in world.nodes:
            assert versions(world, node_id, newest) == expected
        world.start(away)
        world.until(lambda: world.ready(0))


def test_the_checker_is_asked(monkeypatch: pytest.MonkeyPatch) -> None:
    """A wrong result does not pass."""
    scenario = Scenario()
    scenario.execute([("SET", scenario.key), ("GET", scenario.key)])
    last: Callable[[], object] = lambda: scenario.histories.of_key[scenario.key][-1]  # noqa: E731
    monkeypatch.setattr(last(), "result", b"something else")
    assert explain_all(scenario.histories.of_key)
