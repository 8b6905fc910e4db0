"""Clients that cause much work cost others a short wait, but never their place in order."""

from itertools import pairwise

import pytest

from eraft import limits
from eraft.node.commands import info
from eraft.node.outputs import Outputs
from tests.node.clients.steering import lead
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

OK = b"+OK\r\n"
LARGE = bytes(1 * limits.MIB)


@pytest.fixture(autouse=True)
def small_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "EXPENSIVE_WRITE_BYTES", len(LARGE))
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 3 * len(LARGE))


@pytest.mark.slow
def test_a_light_write_waits_for_one_expensive_write_at_most(world: World) -> None:
    leader = world.leader(1)
    expensive = [world.connect(leader) for _ in range(10)]
    for number, client in enumerate(expensive):
        client.send(encoded(b"SET", b"%d" % number, LARGE))
    world.step()
    client = world.connect(leader)
    client.send("SET light 1")
    while not client.received:
        world.step()
    assert sum(bool(client.received) for client in expensive) <= 2
    world.settle()
    assert [client.received for client in expensive] == [OK] * 10


@pytest.mark.slow
def test_short_commands_that_copy_a_large_value_go_into_entries_of_their_own(
    world: World, client: Conversation
) -> None:
    """Also if the value is not applied yet when they come."""
    replica = world.nodes[world.leader(1)].replicas[1]
    before = replica.applied
    client.send(encoded(b"SETRANGE", b"k", b"%d" % len(LARGE), b"x") + b"GETEX k\r\n" * 20)
    assert client.ask("STRLEN k").endswith(b":%d\r\n" % (len(LARGE) + 1))
    assert replica.applied - before == 21


@pytest.mark.slow
@pytest.mark.parametrize("renaming", ["RENAME {k}old k", "MULTI|RENAME {k}old k|EXEC"])
def test_copies_of_a_collection_that_is_being_renamed_go_into_entries_of_their_own(
    world: World, client: Conversation, renaming: str
) -> None:
    replica = world.nodes[world.leader(1)].replicas[1]
    client.ask("RPUSH {k}old" + " a" * 2000)
    before = replica.applied
    assert client.ask(*renaming.split("|"), *["COPY k {k}new REPLACE"] * 5).endswith(b":1\r\n" * 5)
    assert replica.applied - before >= 5
    client.ask("DEL k")
    assert replica.expensive.estimate_cost([b"COPY", b"k", b"{k}new"]) < limits.CHEAP_WRITE_BYTES


def test_the_copy_of_a_collection_has_its_weight_before_it_is_applied(
    world: World, client: Conversation
) -> None:
    replica = world.nodes[world.leader(1)].replicas[1]
    client.ask("RPUSH {k}old" + " a" * 2000)
    before = replica.applied
    client.send("COPY {k}old k")
    while replica.entries.last_index == before:
        world.step()
    assert replica.applied == before
    assert replica.expensive.estimate_cost([b"COPY", b"k", b"{k}new"]) > limits.CHEAP_WRITE_BYTES


def test_a_value_that_has_grown_since_the_last_expensive_write_is_weighed_as_it_is(
    world: World, client: Conversation
) -> None:
    client.ask(encoded(b"MSET", b"k", b"1", b"{k}", LARGE), encoded(b"SET", b"k", bytes(100_000)))
    expensive = world.nodes[world.leader(1)].replicas[1].expensive
    assert expensive.estimate_cost([b"APPEND", b"k", b"x"]) > 100_000


def test_what_follows_an_expensive_write_takes_effect_after_it(client: Conversation) -> None:
    replies = client.ask(encoded(b"SET", b"k", LARGE), "APPEND k x\r\nSET k 1\r\nINCR k\r\nGET k")
    assert replies == OK + b":%d\r\n" % (len(LARGE) + 1) + OK + b":2\r\n$1\r\n2\r\n"


@pytest.mark.slow
def test_an_expensive_write_does_not_wait_for_an_entry_that_another_leader_has_overwritten(
    world: World, client: Conversation
) -> None:
    leader = world.leader(1)
    world.isolate(leader)
    for number in range(40):
        client.ask(f"SET light{number} 1")
    client.send(encoded(b"SET", b"k", LARGE))
    world.until(lambda: world.leader(1) not in (0, leader))
    world.heal()
    lead(world, 1, leader)
    client = world.connect(leader)
    assert client.ask(encoded(b"SET", b"k", LARGE)) == OK


@pytest.mark.slow
def test_expensive_writes_are_refused_when_nobody_can_take_them(world: World) -> None:
    leader = world.leader(1)
    clients = [world.connect(leader) for _ in range(3)]
    world.isolate(leader)
    for client in clients:
        client.send(encoded(b"SET", b"k", LARGE) + b"PING\r\n")
    world.tick(70)
    refused = [client.received for client in clients]
    assert all(it.endswith(b"+PONG\r\n") for it in refused)
    assert all(it.startswith((b"-TRYAGAIN", b"-CLUSTERDOWN", b"-TIMEOUT")) for it in refused)
    assert sum(it.startswith(b"-TIMEOUT") for it in refused) <= 1  # others were never proposed


@pytest.mark.slow
@pytest.mark.usefixtures("short_overload")
def test_what_follows_an_expensive_write_that_waited_in_vain_is_answered(world: World) -> None:
    """Its leader goes on to lead, but nothing is committed."""
    leader = world.leader(1)
    clients = [world.connect(leader) for _ in range(3)]
    world.stalled.update(world.others(leader))
    for client in clients:
        client.send(encoded(b"SET", b"k", LARGE) + b"PING\r\n")
    world.tick(70)
    assert world.leader(1) == leader
    assert all(client.received.endswith(b"+PONG\r\n") for client in clients)


def test_a_light_read_does_not_wait_for_the_large_ones_of_new_connections(
    world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The step that answers it serves one large read in its turn, and may serve one after it."""
    monkeypatch.setattr(limits, "READ_WORK_BYTES", len(LARGE))
    leader = world.leader(1)
    client.ask(encoded(b"SET", b"large", LARGE) + b"GET light\r\n")
    client.received = b""
    others = [world.connect(leader) for _ in range(10)]
    for other in others:
        other.send("GET large")
    # The first one may have asked for a read index of its own, which is confirmed earlier.
    earlier = len(others) - len(world.nodes[leader].replicas[1].reads.collecting)
    assert earlier <= 1
    client.send("GET light")
    while not client.received:
        world.step()
    assert sum(bool(other.received) for other in others[earlier:]) <= 2


def test_a_turn_serves_no_more_reads_from_memory_than_it_has_time_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 1)
    world = opened(nodes=1)
    clients = [world.connect(1) for _ in range(6)]
    clients[0].ask("SET a b")
    for client in clients:
        client.ask("GET a")  # from now on, compiled code answers such reads
    for client in clients:
        client.send("GET a")
    world.step()
    assert sum(client.client.reads for client in clients) >= 4


def test_a_crash_amid_an_entry_that_takes_several_turns_does_no_harm(
    world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "PLAIN_STRING_BYTES", limits.MIB)  # each APPEND copies the value
    leader = world.leader(1)
    client.ask(encoded(b"SET", b"k", bytes(100 * limits.KIB)))
    others = [world.connect(leader) for _ in range(50)]
    with world.acting(leader):  # all in one round of the event loop, and so in one entry
        for other in others:
            other.client.receive(b"APPEND k x\r\n")
    node = world.nodes[leader]
    for _ in range(100):
        if node.replicas[1].rows.partial:
            break
        world.step()
    assert node.replicas[1].rows.partial
    assert not any(other.received for other in others)
    node.writing.write_all()
    world.crash(leader)
    world.start(leader)
    world.until(lambda: world.leader(1) != 0)
    client = world.connect(world.leader(1))
    client.send("STRLEN k")
    world.until(lambda: client.received == b":%d\r\n" % (100 * limits.KIB + 50))
    world.until(lambda: len({world.nodes[it].replicas[1].rows.digest for it in world.ids}) == 1)


def test_reads_that_nobody_can_serve_are_refused_over_several_turns(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ANSWER_WORK_BYTES", 20 * limits.REQUEST_WORK_BYTES)
    leader = world.leader(1)
    clients = [world.connect(leader) for _ in range(10)]
    world.isolate(leader)
    for client in clients:
        client.send(b"GET k\r\n" * 20)
    node = world.nodes[leader]
    drain, answered = node.drain, [0]

    def count() -> Outputs:
        outputs = drain()
        answered.append(sum(not len(client.client.replies) for client in clients))
        return outputs

    monkeypatch.setattr(node, "drain", count)
    world.tick(60)
    assert answered[-1] == len(clients)
    assert max(after - before for before, after in pairwise(answered)) <= 2


def test_a_pipeline_of_info_makes_it_once_a_turn(
    client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = 0
    text = info.text

    def counted(*args: object) -> bytes:
        nonlocal made
        made += 1
        return text(*args)  # type: ignore[arg-type]

    monkeypatch.setattr(info, "text", counted)
    assert client.ask("INFO\r\n" * 100).count(b"redis_version") == 100
    assert made < 10


def test_a_command_waits_for_one_round_of_those_whose_long_pipelines_fill_the_turns(
    world: World,
) -> None:
    leader = world.leader(1)
    others = [world.connect(leader) for _ in range(20)]
    for other in others:
        other.send(b"COMMAND\r\n" * 1000)
    client = world.connect(leader)
    client.send("PING")
    for _ in range(10):
        world.step()
    assert client.received == b"+PONG\r\n"


@pytest.mark.system
def test_a_client_that_sends_little_does_not_wait_for_others_that_send_much(world: World) -> None:
    leader = world.leader(1)
    others = [world.connect(leader) for _ in range(100)]
    client = world.connect(leader)
    with world.acting(leader):  # all in one round of the event loop
        for other in others:
            other.client.receive(b"COPY k {k}2\r\n" * 1000)
        client.client.receive(b"INCRBYFLOAT light 1\r\n")
    while not client.received:
        world.step()
    answered = sum(other.received.count(b"\n") for other in others)
    assert answered < 2000, answered
    world.settle()
    assert [other.received.count(b"\n") for other in others] == [1000] * 100


def test_of_many_clients_with_little_input_none_is_forgotten(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ANSWER_WORK_BYTES", 4 * limits.REQUEST_WORK_BYTES)
    clients = [world.connect(world.leader(1)) for _ in range(30)]
    with world.acting(world.leader(1)):
        for client in clients:
            client.client.receive(b"COPY k {k}2\r\n")
    world.settle()
    assert [client.received for client in clients] == [b":0\r\n"] * 30
