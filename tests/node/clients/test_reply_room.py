"""Writes that return values: each that is executed gets its reply, however many are sent."""

import pytest

from eraft import limits
from tests.node.clients.entries import one_entry
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

VALUE = bytes(15_000)
REPLY = b"$15000\r\n%b\r\n" % VALUE


@pytest.fixture
def world() -> World:
    return opened(nodes=1)


def answers(world: World, client: Conversation, sent: bytes) -> bytes:
    """Send a pipeline at once, and return its replies, few of which may wait at a time."""
    memory = client.client.memory
    memory.output_limit_bytes = min(memory.output_limit_bytes, limits.CLIENT_OUTPUT_BYTES)
    pieces: list[bytes] = []

    def take() -> None:  # `received` would be copied again and again
        pieces.append(client.received)
        client.received = b""

    client.received, client.on_data = b"", take
    client.send(sent)
    world.until(lambda: client.client.answered)
    assert not client.closed
    return b"".join(pieces)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("request_", "before"),
    [
        ("GETDEL k#", b""),
        ("GETEX k#", b""),
        ("GETSET k# x", b""),
        ("SET k# x GET", b""),
        ("ERAFT.ONCE k# t# GETDEL k#", b""),
        ("MULTI | GETDEL k# | EXEC", b"+OK\r\n+QUEUED\r\n*1\r\n"),
    ],
)
def test_a_pipeline_gets_all_values(
    world: World,
    client: Conversation,
    request_: str,
    before: bytes,
) -> None:
    limit_bytes = client.client.memory.output_limit_bytes = 2 * limits.REPLY_PIECE_BYTES
    count = limit_bytes // len(VALUE) + 100
    answers(world, client, b"".join(encoded(b"SET", b"k%d" % n, VALUE) for n in range(count)))
    lines = (line.replace("#", str(n)) for n in range(count) for line in request_.split(" | "))
    replies = answers(world, client, b"".join(encoded(*line.encode().split()) for line in lines))
    is_whole = replies == (before + REPLY) * count
    assert is_whole


@pytest.mark.slow
@pytest.mark.parametrize(
    "growth",
    [
        encoded(b"SET", b"k", b"small") + encoded(b"SET", b"k", VALUE * 60),
        encoded(b"APPEND", b"k", VALUE) * 60,
        encoded(b"EVAL", b"redis.call('set', 'k', ('x'):rep(900000))", b"1", b"k"),
    ],
    ids=["SET", "APPEND", "script"],
)
def test_a_value_may_grow_in_the_same_pipeline(
    world: World, client: Conversation, growth: bytes
) -> None:
    replies = answers(world, client, growth + encoded(b"GETEX", b"k") * 100)
    assert replies.count(b"\r\n$900000\r\n") == 100


@pytest.mark.slow
@pytest.mark.parametrize("count", [64, 300, 3000])
def test_the_values_of_transactions_may_grow_in_the_same_pipeline(
    world: World, client: Conversation, count: int
) -> None:
    grow = encoded(b"SET", b"k", bytes(100_000))
    transaction = b"MULTI\r\nINCR {k}n\r\n%bEXEC\r\n" % (b"GET k\r\n" * count)
    repeats = 1 + 700 // count
    replies = answers(world, client, grow + transaction * repeats)
    fits = count * 100_000 < limits.REPLY_SIZE_BYTES
    assert replies.count(b"\r\n$100000\r\n") == fits * count * repeats
    assert answers(world, client, b"INCR {k}n\r\n") == b":%d\r\n" % (fits * repeats + 1)
    assert replies.endswith(b"nothing was executed\r\n") != fits


def behind_appends(world: World, reader: Conversation, sent: bytes) -> None:
    """Have a pipeline admitted while `k` is empty, and applied once it has 300,000 bytes."""
    with one_entry(world):
        world.connect(1).ask(encoded(b"APPEND", b"k", VALUE) * 20)
        reader.send(sent)


@pytest.mark.parametrize("request_", [b"GETEX k\r\n", b"MULTI\r\nGET k\r\nDEL {k}j\r\nEXEC\r\n"])
def test_a_client_gets_the_replies_that_another_one_has_made_large(
    request_: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "CLIENT_OUTPUT_BYTES", limits.MIB)
    world = opened(nodes=1)
    client = world.connect(1)
    behind_appends(world, client, request_ * 4)
    assert not client.closed
    values = client.received.count(b"$300000\r\n")
    assert values == 4


def test_the_replies_of_a_client_that_is_never_evicted_are_bounded(
    world: World, client: Conversation
) -> None:
    client.ask("CLIENT NO-EVICT on")
    client.client.memory.output_limit_bytes = limits.MIB
    behind_appends(world, client, b"GETEX k\r\n" * 4)
    assert client.closed == "its replies exceed the output buffer limit"


def test_admitted_writes_get_the_value_that_a_script_has_enlarged(
    world: World, client: Conversation
) -> None:
    grow = b"redis.call('set', 'k', ('x'):rep(900000)) return redis.call('incr', '{k}n')"
    other = world.connect(1)
    other.ask(encoded(b"SCRIPT", b"LOAD", grow), "SET k v")
    with one_entry(world):
        client.send(encoded(b"GETEX", b"k") * 10)
        other.send(encoded(b"EVAL", grow, b"1", b"k"))
    assert other.ask("STRLEN k", "GET {k}n") == b":900000\r\n$1\r\n1\r\n"
    assert client.received.count(b"$900000\r\n") == 10


def test_an_expensive_write_gets_its_turn_among_large_transactions(
    world: World, client: Conversation
) -> None:
    large = encoded(b"SET", b"k", bytes(limits.ENTRY_TARGET_BYTES))
    others = [world.connect(1) for _ in range(4)]
    with world.acting(1):
        for other in others:
            other.client.receive(b"MULTI\r\n%bEXEC\r\n" % large)
        client.client.receive(encoded(b"SET", b"k", bytes(limits.MIB // 2)))
    assert client.ask("PING") == b"+OK\r\n+PONG\r\n"
    assert client.ask("STRLEN k") == b":%d\r\n" % limits.ENTRY_TARGET_BYTES, "it was not the last"


def test_an_entry_has_few_writes_that_return_values(world: World) -> None:
    replica = world.nodes[1].replicas[1]
    clients = [world.connect(1) for _ in range(20)]
    before = replica.applied
    with world.acting(1):
        for client in clients:
            client.client.receive(encoded(b"GETDEL", b"k") * 100)
    world.settle()
    assert all(client.received == b"$-1\r\n" * 100 for client in clients)
    assert replica.applied - before >= 2000 * limits.CACHED_ROW_BYTES / limits.EXPENSIVE_WRITE_BYTES


@pytest.mark.parametrize(
    "take", [b"GETDEL k\r\n", encoded(b"EVAL", b"return redis.call('getdel', 'k')", b"1", b"k")]
)
def test_no_value_is_taken_while_there_is_no_memory_for_it(
    world: World, client: Conversation, take: bytes
) -> None:
    client.ask("SET k v")
    hog, memory = world.connect(1), world.nodes[1].service.memory
    client.client.wait_for_turn()  # the shell reads no more from it
    memory.limit_bytes = limits.MIB
    hog.send(encoded(b"ECHO", bytes(limits.MIB))[:-1])
    hog.client.count_memory(0)
    assert client.ask(take) == b""
    hog.hang_up()
    world.until(lambda: client.received.endswith(b"$1\r\nv\r\n"))
