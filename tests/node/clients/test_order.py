"""Commands of one connection take effect in the order in which they were sent."""

import pytest

from eraft import limits
from eraft.node.clients.shard_reads import FastPathReads
from eraft.node.replica.deferred_reads import DeferredReads
from eraft.types import Form
from tests.node.clients.steering import keys_of, led_by_one
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


OK = b"+OK\r\n"


@pytest.mark.usefixtures("short_overload")
def test_a_read_that_is_late_does_not_overtake_the_write_before_it(world: World) -> None:
    leader = world.leader(1)
    other, client = world.connect(leader), world.connect(leader)
    world.stalled.update(world.ids)
    other.ask("SET b 1")
    client.send("SET a 1", "GET a")
    world.tick(8)
    world.stalled.discard(leader)
    world.tick(41)
    assert client.received == b""
    world.tick(2)  # 2.55 s after they came, whatever part of it they waited in the batch
    late = b"-TIMEOUT outcome unknown\r\n-CLUSTERDOWN The cluster is down\r\n"
    assert client.received == late
    world.stalled.clear()
    world.settle()
    assert client.received == late
    assert client.ask("INCR c") == b":1\r\n"  # it no longer waits for the read
    assert b"rejected_calls=1" in client.ask("INFO commandstats").split(b"cmdstat_get:")[1][:80]


def test_reads_that_go_on_one_by_one_count_as_one() -> None:
    world, leader = led_by_one()
    (written,), others = keys_of(world, 1, 1), keys_of(world, 2, 6)
    client = world.connect(leader)
    world.stalled.update(world.others(leader))
    client.ask(f"SET {written} new")
    client.send("".join(f"GET {key}\r\n" for key in others).encode())
    world.nodes[leader].replicas[2].state_machine.ownership.version += 1
    for _ in range(4):
        world.step()
    client.ask(f"GET {written}")
    world.stalled.clear()
    world.tick(2)
    assert client.received == OK + b"$-1\r\n" * 6 + b"$3\r\nnew\r\n"


def test_a_read_that_goes_on_behind_a_slow_write_of_another_group_is_answered() -> None:
    world, leader = led_by_one()
    (written,), (read,) = keys_of(world, 1, 1), keys_of(world, 2, 1)
    client = world.connect(leader)
    world.stalled.update(world.others(leader))
    client.ask(f"SET {written} new")
    client.send(f"GET {read}")
    world.nodes[leader].replicas[2].state_machine.ownership.version += 1
    world.tick(4)
    world.stalled.clear()
    world.tick(2)
    assert client.received == OK + b"$-1\r\n"


@pytest.fixture
def clients(monkeypatch: pytest.MonkeyPatch) -> tuple[World, Conversation, Conversation]:
    """Return a cluster and two clients; `a` is "old", and `large` fills a reply by itself."""
    monkeypatch.setattr(limits, "REPLY_PIECE_BYTES", 100)
    monkeypatch.setattr(limits, "ROWS_FETCHED_BYTES", 100)
    world = opened()
    leader = world.leader(1)
    other, client = world.connect(leader), world.connect(leader)
    other.ask(f"SET large {'x' * 200}", "SET a old")
    return world, other, client


@pytest.mark.parametrize("steps", range(4))
def test_a_read_that_waits_for_a_large_reply_to_leave_is_not_overtaken(
    clients: tuple[World, Conversation, Conversation], steps: int
) -> None:
    world, other, client = clients
    client.send("GET large\r\nGETRANGE a 0 -1")
    for _ in range(steps):
        world.step()
    client.send("GETRANGE a 0 -1")
    other.send("SET a new")
    world.tick(4)
    found = [it for it in client.received.split(b"\r\n") if it in (b"old", b"new")]
    assert found in ([b"old", b"old"], [b"old", b"new"], [b"new", b"new"])


def test_what_follows_reads_that_are_answered_in_parts_does_not_see_an_older_state(
    clients: tuple[World, Conversation, Conversation],
) -> None:
    world, other, client = clients
    client.send(b"GET large\r\n" * 5 + b"GET a\r\nSTRLEN large\r\nGET a\r\n")
    other.send("SET a new")
    world.tick(6)
    assert client.received.endswith(b"$3\r\nnew\r\n:200\r\n$3\r\nnew\r\n")


def test_reads_that_are_answered_in_parts_keep_the_protocol_in_which_they_were_sent(
    clients: tuple[World, Conversation, Conversation],
) -> None:
    world, _, client = clients
    client.send(b"GET large\r\nGET none\r\nHELLO 3\r\n")
    world.tick(4)
    assert b"x\r\n$-1\r\n%7\r\n" in client.received


def test_a_read_that_waited_for_a_slow_client_has_as_much_time_as_a_new_one(
    clients: tuple[World, Conversation, Conversation], monkeypatch: pytest.MonkeyPatch
) -> None:
    world, _, client = clients
    with monkeypatch.context() as patch:
        patch.setattr(client, "take", lambda: None)
        client.ask("GET large\r\nGETRANGE a 0 -1")
        client.client.output_full = True
        world.tick(60)
    world.isolate(client.node_id)
    client.client.output_full = False
    with world.acting(client.node_id):
        client.client.resume()
    world.tick(2)
    world.heal()
    world.tick(10)
    assert client.received.endswith(b"\r\n$3\r\nold\r\n")


def test_a_read_that_has_to_be_served_again_stays_before_the_next_one_of_its_client(
    world: World,
) -> None:
    client = world.connect(world.leader(1)).client
    first, second = (FastPathReads(client, [], Form.VALUE, 0, 0.0) for _ in range(2))
    deferred = DeferredReads()
    deferred.add(first)
    deferred.add(second)
    assert deferred.pop() is first
    deferred.add(first, again=True)
    assert deferred.pop() is first


def test_reads_behind_one_write_are_served_in_their_order_however_little_a_turn_does(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "APPLY_WORK_BYTES", 1)
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 1)
    leader = world.leader(1)
    other, client = world.connect(leader), world.connect(leader)
    world.stalled.update(world.others(leader))
    client.ask("SET a 0")
    for _ in range(4):
        client.ask("GETRANGE a 0 -1")
    for _ in range(8):
        other.ask("INCR a")
    world.stalled.clear()
    world.tick(4)
    found = [int(it) for it in client.received.split(b"\r\n")[2::2]]
    assert len(found) == 4
    assert found == sorted(found)
    assert found[0] < found[-1]  # otherwise their order would not show


@pytest.mark.parametrize("steps", range(2, 6))
def test_a_read_that_waits_for_its_write_is_not_overtaken_by_others_that_wait_for_time(
    world: World, steps: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 1)
    leader = world.leader(1)
    writer, other, client = (world.connect(leader) for _ in range(3))
    world.stalled.update(world.others(leader))
    client.ask("SET b 1")
    client.send(b"GETRANGE a 0 -1\r\n" * 6)
    other.send(b"GETRANGE a 0 -1\r\n" * 6)
    for _ in range(steps):
        world.step()
    world.stalled.clear()
    for _ in range(40):
        writer.send("INCR a")
        world.step()
    world.tick(4)
    found = [int(it or 0) for it in client.received.split(b"\r\n")[2::2]]
    assert len(found) == 6
    assert found == sorted(found)


def test_much_input_does_not_overtake_reads_that_have_to_wait_once_more(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = world.leader(1)
    other, client = world.connect(leader), world.connect(leader)
    memory = world.nodes[leader].service.memory
    with monkeypatch.context() as patch:
        patch.setattr(memory, "scarce", True)
        patch.setattr(memory, "admits", lambda *_, **__: False)
        client.ask("EXISTS a\r\nGETRANGE a 0 -1")
    monkeypatch.setattr(limits, "UNANSWERED_BYTES", 1)
    client.send("GETRANGE a 0 -1")
    with world.acting(leader):
        client.client.resume()
    for _ in range(20):
        other.send("INCR a")
        world.step()
    world.tick(4)
    found = [int(it or 0) for it in client.received.split(b"\r\n")[2::2]]
    assert len(found) == 2
    assert found == sorted(found)
