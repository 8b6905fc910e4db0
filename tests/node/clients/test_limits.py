"""Clients that ask for much, which a node has to survive."""

import pytest

from eraft import limits
from eraft.node.session.reply_queue import PENDING_REPLY_BYTES
from eraft.shardkv.command_table import validation
from eraft.shardkv.reply_encoder import NO_ROOM
from tests.node.clients.steering import keys_of, led_by_one
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


OK = b"+OK\r\n"


@pytest.mark.system
def test_the_expiry_of_many_long_keys_fits_into_entries(world: World, client: Conversation) -> None:
    count = limits.ENTRY_SIZE_BYTES // limits.KEY_SIZE_BYTES + 10
    for number in range(count):
        key = b"%08d" % number + b"k" * (limits.KEY_SIZE_BYTES - 8)
        client.send(encoded(b"SET", key, b"v", b"PX", b"100"))
        if number % 8 == 0:
            world.settle()
    world.settle()
    assert client.received == OK * count
    world.until(lambda: not world.nodes[world.leader(1)].replicas[1].state_machine.due(1 << 62, 1))
    assert client.ask("DBSIZE") == b":0\r\n"


LARGE = bytes(limits.VALUE_SIZE_BYTES)
LARGE_REPLY = b"$%d\r\n%b\r\n" % (len(LARGE), LARGE)


@pytest.mark.system
@pytest.mark.parametrize("asked", [b"GET a\r\n", b"GET a\r\nPING\r\n", b"MGET a\r\n"])
def test_large_replies_come_in_pieces_that_the_client_takes(
    world: World, client: Conversation, asked: bytes
) -> None:
    client.ask(encoded(b"SET", b"a", LARGE))
    taken = client.received = b""
    client.send(asked * 20 + b"STRLEN a\r\n")
    waiting = client.client.replies
    maximum = 0
    client.take = lambda: None  # type: ignore[method-assign]
    for _ in range(60):
        world.settle()
        client.client.output_full = bool(waiting.output)
        world.tick(2)
        maximum = max(maximum, waiting.size_bytes)
        if waiting.output:
            taken += waiting.take()
        client.client.output_full = False
        client.client.resume()
    reply = LARGE_REPLY if asked.startswith(b"GET") else b"*1\r\n" + LARGE_REPLY
    reply += b"+PONG\r\n" if b"PING" in asked else b""
    assert taken == reply * 20 + b":%d\r\n" % len(LARGE)
    assert maximum < limits.CLIENT_OUTPUT_BYTES
    assert not client.closed


@pytest.mark.ci
def test_large_replies_before_the_end_of_a_connection_are_all_given(
    world: World, client: Conversation
) -> None:
    client.ask(encoded(b"SET", b"a", LARGE))
    client.received = b""
    client.send(b"GET a\r\n" * 10 + b"QUIT\r\n")
    world.tick(10)
    assert client.received == LARGE_REPLY * 10 + OK


def test_what_a_client_sends_before_it_reads_is_bounded(world: World, client: Conversation) -> None:
    world.nodes[client.node_id].service.memory.input_limit_bytes = 1000
    client.client.output_full = True
    client.send(b"PING\r\n" * 100)
    assert not client.closed
    client.send(b"PING\r\n" * 100)
    assert client.closed == "more than 1000 bytes were sent before earlier replies were read"
    world.settle()
    assert client.received == f"-REFUSED {client.closed}\r\n".encode()


GETEX = encoded(b"GETEX", b"a")


@pytest.mark.ci
@pytest.mark.parametrize("write", [GETEX, encoded(b"_EXEC", b"a", b"", GETEX)])
def test_what_the_writes_of_one_entry_answer_is_bounded(
    world: World, client: Conversation, write: bytes
) -> None:
    """A client's write is refused. The `_EXEC` is a script's, whose replies nobody reads."""
    client.ask(encoded(b"SET", b"a", bytes(limits.VALUE_SIZE_BYTES)))
    replica = world.nodes[world.leader(1)].replicas[1]
    state_machine = replica.state_machine
    replies: list[object] = []
    payload = bytes(8) + write * 40
    state_machine.apply(state_machine.rows, replica.applied, 1, payload, replies)
    values = [reply[0] if isinstance(reply, list) else reply for reply in replies]
    sizes = [len(value) for value in values if isinstance(value, bytes)]
    assert len(sizes) == 40
    assert sum(sizes) < limits.ENTRY_REPLY_BYTES + limits.VALUE_SIZE_BYTES
    assert values[-1].startswith(b"TRYAGAIN " if write == GETEX else b"EXECUTED ")


@pytest.mark.system
def test_what_a_transaction_reads_is_bounded(client: Conversation) -> None:
    client.ask(encoded(b"SET", b"{k}a", LARGE))
    client.client.memory.limit_bytes = 2 * (5 * len(LARGE) + limits.MIB)
    value = b"$%d\r\n%b\r\n" % (len(LARGE), LARGE)
    assert client.ask("MULTI", "PING", *["GET {k}a"] * 5, "EXEC").endswith(5 * value)
    for reads in (["GET {k}a"] * 6, ["MGET k {k}a {k}a"] * 3):
        assert client.ask("MULTI", *reads, "EXEC").endswith(b"-%b\r\n" % NO_ROOM)
    assert client.ask("MULTI", *["EXISTS {k}a {k}a"] * 20, "EXEC").endswith(b":2\r\n" * 20)


def test_watched_keys_count_for_the_size_of_a_transaction(
    world: World, client: Conversation
) -> None:
    keys = [(b"{k}%d" % n).ljust(limits.KEY_SIZE_BYTES) for n in range(3)]
    client.ask(*(encoded(b"SET", key, b"v") for key in keys), encoded(b"WATCH", *keys))
    assert client.ask("MULTI", "INCR k", "EXEC").endswith(b"*1\r\n:1\r\n")
    entries = world.nodes[client.node_id].replicas[1].entries
    assert len(entries.payload(entries.last_index)) < 100, "the leader has validated them"


def test_large_replies_of_one_group_do_not_delay_a_read_of_another_before_them() -> None:
    world, leader = led_by_one()
    (small,), (large,) = keys_of(world, 1, 1), keys_of(world, 2, 1)
    client = world.connect(leader)
    value = bytes(limits.VALUE_SIZE_BYTES)
    client.ask(encoded(b"SET", large.encode(), value))
    client.received = b""
    world.stalled.update(world.others(leader))
    client.ask(f"SET {small} x", f"GET {small}")
    assert client.ask(f"GET {large}") == b""
    world.stalled.clear()
    world.tick(10)
    assert client.received[:30].startswith(OK + b"$1\r\nx\r\n$8388608\r\n")


@pytest.mark.parametrize(
    ("command", "work_bytes"),
    [
        *((it, limits.REQUEST_WORK_BYTES) for it in ("COMMAND LIST", "INFO", "SORT_RO n BY {n}*")),
        ("GETRANGE n 0 99999999", limits.INSPECTION_WORK_BYTES),
    ],
)
def test_a_long_pipeline_lets_others_have_their_turn(
    world: World, command: str, work_bytes: int
) -> None:
    """What it asks for is done in parts, and what is answered leaves between them."""
    node = world.nodes[world.leader(1)]
    client = world.connect(node.identity.node_id)
    at_once = limits.ANSWER_WORK_BYTES // work_bytes
    count = 4 * at_once
    client.send(f"{command}\r\n".encode() * count + b"ECHO end\r\n")
    name = validation.lookup(command.encode().split()).name
    assert node.service.statistics.command_calls[name] <= at_once
    assert client.client.replies.size_bytes < 2 * limits.REPLY_PIECE_BYTES
    world.settle()
    assert node.service.statistics.command_calls[name] == count
    assert client.received.endswith(b"$3\r\nend\r\n")
    assert not client.closed


@pytest.mark.parametrize("count", [4, 10])
def test_a_pipeline_of_pops_with_a_count_shares_its_entries(world: World, count: int) -> None:
    client, replica = world.connect(world.leader(1)), world.nodes[world.leader(1)].replicas[1]
    client.ask(encoded(b"RPUSH", b"q", *[b"job"] * 500 * count))
    before = replica.applied
    client.send(encoded(b"RPOP", b"q", b"%d" % count) * 500)
    world.until(lambda: client.received.count(b"job") == 500 * count)
    assert replica.applied - before <= 10


def test_inspections_count_as_work_of_the_turn(world: World) -> None:
    leader = world.leader(1)
    clients = [world.connect(leader) for _ in range(40)]
    with world.acting(leader) as node:  # all in one round of the event loop
        for client in clients:
            client.client.receive(b"RPOP k 1\r\n" * 100)
        calls = node.service.statistics.command_calls[b"RPOP"]
    assert 100 < calls <= limits.ANSWER_WORK_BYTES // limits.INSPECTION_WORK_BYTES + 100
    world.settle()
    assert [client.received for client in clients] == [b"*-1\r\n" * 100] * 40


def test_reads_go_on_when_connections_hold_no_more_than_they_may(world: World) -> None:
    leader = world.leader(1)
    large, client = world.connect(leader), world.connect(leader)
    client.ask("SET a b", "GET a")  # from now on, compiled code answers such reads
    memory = world.nodes[leader].service.memory
    memory.limit_bytes = limits.MIB
    large.send(encoded(b"ECHO", bytes(limits.MIB))[:-1])
    large.client.count_memory(0)
    assert memory.scarce
    assert client.ask("GET a") == b""
    large.hang_up()
    world.until(lambda: client.received.endswith(b"b\r\n$1\r\nb\r\n"))


def test_nothing_is_read_for_a_client_that_does_not_read_its_replies(client: Conversation) -> None:
    client.ask("SET a b", "GET a")
    client.send("GET a")
    client.client.output_full = True
    assert client.ask() == b""
    assert client.client.reads == 1


@pytest.mark.ci
def test_long_pipelines_of_many_clients_are_parsed_in_several_turns() -> None:
    world = opened(nodes=1)
    clients = [world.connect(1).client for _ in range(20)]
    count = limits.RECEIVE_BUFFER_BYTES // len(b"GET a\n")
    statistics = world.nodes[1].service.statistics
    with world.acting(1) as node:
        for client in clients:
            client.receive(b"GET a\n" * count)
        for _ in range(2):
            before = statistics.command_calls[b"GET"]
            node.drain()
            node.apply()
            assert statistics.command_calls[b"GET"] - before <= 3 * count


def test_short_replies_that_wait_count_as_the_memory_that_they_take() -> None:
    world, leader = led_by_one()
    (key,) = keys_of(world, 1, 1)
    world.isolate(leader)  # so that the read is not confirmed
    client = world.connect(leader)
    client.send(f"GET {key}", *["PING"] * 2000)
    world.tick(2)
    assert not client.received
    assert world.nodes[leader].service.memory.held_bytes > 1500 * PENDING_REPLY_BYTES


def test_answered_reads_take_no_memory(client: Conversation) -> None:
    for _ in range(3):
        client.ask(encoded(b"STRLEN", bytes(2 * limits.UNCOUNTED_BYTES)))
    assert client.received == b":0\r\n" * 3
    assert not client.client.replies.counted
