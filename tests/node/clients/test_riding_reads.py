"""Reads that ride in the entry of their connection's writes, and transactions with reads."""

import random

import pytest

from eraft import limits
from eraft._impl import apply, resp
from eraft.node.moves.move_proposals import MoveProposals
from eraft.shardkv.transactions import split
from tests.node.clients.entries import one_entry
from tests.node.clients.steering import keys_of, propose
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

OK, NULL, ONE, TWO = b"+OK\r\n", b"$-1\r\n", b"$1\r\n1\r\n", b"$1\r\n2\r\n"


def pipeline(text: str) -> bytes:
    """Return the commands between the commas, as a client library sends them."""
    return b"".join(encoded(*it.encode().split()) for it in text.split(","))


class Log:
    """The names of the commands in each entry that is proposed from now on."""

    def __init__(self, world: World) -> None:
        self.entries: list[str] = []
        world.on_proposal = lambda _, payload: self.entries.append(
            " ".join(args[0].decode() for args in split(payload[apply.COMMANDS_OFFSET :]))
        )

    def count(self, name: str) -> int:
        return " ".join(self.entries).split().count(name)


@pytest.fixture
def alone() -> World:
    """One node that leads two groups."""
    return opened(groups=2, nodes=1)


def test_a_mixed_pipeline_is_one_entry(world: World, client: Conversation) -> None:
    log = Log(world)
    replies = client.ask(pipeline("GET k, TTL k, SET k 1 EX 9, GET k, EXISTS k, PTTL k, DEL k"))
    assert replies == NULL + b":-2\r\n" + OK + ONE + b":1\r\n:9000\r\n:1\r\n"
    assert log.entries == ["GET TTL SET GET EXISTS PTTL DEL"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("write", "reads", "absent", "present"),
    [
        ("HSET k a 2", "HGET k a, HEXISTS k a, HLEN k", NULL + b":0\r\n" * 2, TWO + b":1\r\n" * 2),
        ("SADD k a", "SISMEMBER k a, SCARD k", b":0\r\n" * 2, b":1\r\n" * 2),
        ("ZADD k 2 a", "ZSCORE k a, ZCARD k", NULL + b":0\r\n", TWO + b":1\r\n"),
        ("LPUSH k a", "LLEN k", b":0\r\n", b":1\r\n"),
    ],
)
def test_reads_of_one_element_or_a_count_ride(
    world: World, client: Conversation, write: str, reads: str, absent: bytes, present: bytes
) -> None:
    log, commands = Log(world), f"{reads}, {write}, {reads}, DEL k"
    assert client.ask(pipeline(commands)) == absent + b":1\r\n" + present + b":1\r\n"
    assert log.entries == [" ".join(it.split()[0] for it in commands.split(","))]
    assert client.ask(pipeline(f"SET k 1, {reads}")).count(b"-WRONGTYPE") == reads.count("k")


def test_a_large_field_is_read_whole_between_writes(client: Conversation) -> None:
    value = b"v" * limits.MIB
    sent = encoded(b"HSET", b"k", b"a", value) + pipeline("HGET k a, HSET k a 1, HGET k a")
    assert client.ask(sent) == b":1\r\n$%d\r\n%b\r\n:0\r\n" % (len(value), value) + ONE


def test_reads_ride_only_until_the_write_is_answered(world: World, client: Conversation) -> None:
    log = Log(world)
    with one_entry(world):
        client.send("SET k 1", "GET k", "SET k 2", "GET k")
    assert client.received == OK + ONE + OK + TWO
    assert client.ask("READONLY", pipeline("GET k, GET k")) == OK + TWO * 2
    assert log.count("GET") == 2


def test_a_deposed_leader_answers_no_riding_read(world: World, client: Conversation) -> None:
    old = world.leader(1)
    world.isolate(old)
    client.send(pipeline("GET k, SET j 1"))
    world.until(lambda: world.leader(1) not in (0, old))
    world.connect(world.leader(1)).ask("SET k 2")
    world.heal()
    world.until(lambda: bool(client.received))
    refusal = b"-TRYAGAIN The %b was not executed, the leader has changed\r\n"
    assert client.received == refusal % b"read" + refusal % b"write"


@pytest.mark.slow
@pytest.mark.usefixtures("short_overload")
def test_the_outcome_of_a_riding_read_is_never_unknown(world: World, client: Conversation) -> None:
    world.stalled.update(world.others(world.leader(1)))
    client.send(pipeline("SET k 1, GET k"))
    world.until(lambda: bool(client.received))
    assert client.received == b"-TIMEOUT outcome unknown\r\n-CLUSTERDOWN The cluster is down\r\n"


def test_no_read_rides_past_one_that_waits_for_its_read_index(
    world: World, client: Conversation
) -> None:
    log = Log(world)
    replies = client.ask(pipeline("SET k 1, STRLEN k, GET k, SET k 22, GET k"))
    assert replies == OK + b":1\r\n" + ONE + OK + b"$2\r\n22\r\n"
    assert log.entries == ["SET", "SET GET"]


@pytest.mark.parametrize(
    "write", ["SET # 2", "SETRANGE # 0 2", "INCRBYFLOAT # 2", "MULTI, SET # 2, EXEC"]
)
def test_a_write_to_another_group_waits_for_riding_reads(alone: World, write: str) -> None:
    (first,), (second,) = keys_of(alone, 1, 1), keys_of(alone, 2, 1)
    client, log = alone.connect(1), Log(alone)
    alone.stalled.add(1)
    client.ask(pipeline(f"SET {first} 1, GET {first}, " + write.replace("#", second)))
    assert log.entries == ["SET GET"]
    assert not alone.nodes[1].replicas[2].batch.count
    alone.stalled.clear()
    alone.settle()
    assert client.received.startswith(OK + ONE)
    assert client.ask(f"GET {second}") == TWO


def test_a_read_does_not_ride_for_a_write_to_another_group(alone: World) -> None:
    (first,), (second,) = keys_of(alone, 1, 1), keys_of(alone, 2, 1)
    log = Log(alone)
    replies = alone.connect(1).ask(pipeline(f"GET {first}, SET {second} 1, GET {first}"))
    assert (replies, log.entries) == (NULL + OK + NULL, ["SET"])


def test_no_read_of_a_bucket_rides_while_it_moves(world: World, client: Conversation) -> None:
    propose(world, "_EXPORT 99 2 0 8000")  # with `b`, without `a`
    world.settle()
    log = Log(world)
    assert client.ask(pipeline("SET a 1, GET a, GET b, SET a 2")) == OK + ONE + NULL + OK
    assert log.entries == ["SET GET", "SET"]


def test_a_read_from_before_a_move_is_logged_before_its_freeze(
    world: World, client: Conversation
) -> None:
    log = Log(world)
    with world.acting(client.node_id) as node:  # as if the write batch had to wait for so long
        client.client.receive(pipeline("GET b, SET a 1"))
        shard = node.service.batches.shard(1)
        MoveProposals(shard).command(b"_EXPORT", 99, 2, 0, 8000)  # with `b`, without `a`
        MoveProposals(shard).command(b"_FREEZE", 99)
    world.settle()
    assert (client.received, log.entries) == (NULL + OK, ["_EXPORT", "GET SET", "_FREEZE"])


def test_reads_go_on_while_writes_are_paused(world: World, client: Conversation) -> None:
    client.ask("CLIENT PAUSE 1000 WRITE")
    assert client.ask(pipeline("GET k, SET k 1")) == NULL


def test_a_riding_read_leaves_an_expired_row_as_it_is(world: World, client: Conversation) -> None:
    client.ask("SET k 1 PX 1")
    world.run_for(2000)
    log = Log(world)
    assert client.ask(pipeline("GET k, TTL k, DEL j")) == NULL + b":-2\r\n:0\r\n"
    assert log.entries == ["GET TTL DEL"]
    world.tick(2)
    assert len({node.replicas[1].rows.digest for node in world.nodes.values()}) == 1


@pytest.mark.parametrize("request_", ["GET k", "GETEX k"])
def test_replies_are_bounded_at_admission(alone: World, request_: str) -> None:
    room = limits.RESERVED_REPLY_BYTES // limits.CACHED_ROW_BYTES
    client = alone.connect(1)
    alone.stalled.add(1)
    client.ask(pipeline("SET k 1") + pipeline(f"{request_}, DEL k") * (room + 9))
    assert client.client.parser.reserved_bytes == limits.RESERVED_REPLY_BYTES
    assert client.client.input_bytes
    alone.stalled.clear()
    alone.until(lambda: client.client.answered)
    assert (client.received.count(ONE), client.received.count(NULL)) == (1, room + 8)
    assert 0 < client.client.parser.reserved_bytes < limits.RESERVED_REPLY_BYTES, "they ride again"


def test_no_read_of_a_large_value_rides(world: World, client: Conversation) -> None:
    log, value = Log(world), "x" * limits.CACHED_ROW_BYTES
    replies = client.ask(pipeline(f"SET k {value}, EXISTS k, GET k"))
    assert replies.endswith(b"%b\r\n" % value.encode())
    assert log.entries == ["SET EXISTS"]


def test_large_values_do_not_look_small_when_they_become_too_many(
    monkeypatch: pytest.MonkeyPatch, world: World, client: Conversation
) -> None:
    monkeypatch.setattr("eraft.storage.replica_rows.LARGE_ROWS", 0)
    client.ask(pipeline(f"SET k {'x' * limits.CACHED_ROW_BYTES}"))
    world.nodes[world.leader(1)].replicas[1].rows.write()
    log = Log(world)
    client.ask(pipeline("DEL j, GET k"))
    assert log.entries == ["DEL"]


def test_a_value_may_grow_before_its_riding_read(world: World, client: Conversation) -> None:
    log = Log(world)
    replies = client.ask(pipeline("SETRANGE k 99999 x, GET k, DEL k"))
    assert replies == b":100000\r\n$100000\r\n%bx\r\n:1\r\n" % bytes(99_999)
    assert log.count("GET") == 1


@pytest.mark.parametrize(
    "append",
    ["APPEND k {}", "ERAFT.ONCE k {0:.9} APPEND k {0}", "slow"],
)
def test_a_riding_read_gets_all_that_another_client_has_appended(alone: World, append: str) -> None:
    appender, reader, log = alone.connect(1), alone.connect(1), Log(alone)
    if append == "slow":
        appender.client.parser.table, append = resp.CommandTable(()), "APPEND k {}"
    alone.stalled.add(1)
    for number in range(20):
        appender.ask(pipeline(append.format(f"{number:09}" + "x" * 991)))
    reader.ask(pipeline("GET k, DEL k"))
    alone.stalled.clear()
    alone.until(lambda: reader.client.answered and appender.client.answered)
    head, value, deleted = reader.received.split()
    left = reader.ask("STRLEN k")
    assert (head, deleted, log.count("GET")) == (b"$%d" % len(value), b":1", 1)
    assert len(value) + int(left[1:]) == 20_000


def test_no_read_rides_while_memory_is_scarce(world: World, client: Conversation) -> None:
    log = Log(world)
    client.client.memory.scarce = True
    assert client.ask(pipeline("SET k 1, GET k")) == OK + ONE
    assert log.entries == ["SET"]


def test_a_transaction_with_a_read_is_answered_at_once(world: World, client: Conversation) -> None:
    world.stalled.update(world.ids)
    assert client.ask(pipeline("MULTI, EXISTS k, SET k 1, EXISTS k, EXEC")) == b""
    world.stalled.clear()
    world.settle()
    assert client.received == OK + b"+QUEUED\r\n" * 3 + b"*3\r\n:0\r\n+OK\r\n:1\r\n"
    assert world.nodes[world.leader(1)].service.statistics.fast_path_calls[b"EXEC"].admitted == 1


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [2, 3])
def test_a_pipeline_does_what_its_commands_do_one_by_one(protocol: int) -> None:
    """That is: the replies, the keys, and the statistics."""
    rng = random.Random(protocol)
    requests = [
        *("GET #", "GET #", "GET #", "EXISTS #", "TOUCH #", "TTL #", "STRLEN #", "DUMP #"),
        *("SET # 1", "SET # x EX 100", "APPEND # 1", "INCR #", "DEL #", "GETDEL #", "PING"),
        *("MULTI, GET #, INCR #, TTL #, EXEC", "MULTI, EXISTS #, GETSET # 5, EXEC"),
    ]
    text = ", ".join(rng.choice(requests).replace("#", rng.choice("abcfg")) for _ in range(120))
    outcomes = []
    for pieces in ([text], text.split(",")):
        world = opened(nodes=1)
        client, node = world.connect(1), world.nodes[1]
        client.ask(f"HELLO {protocol}")
        replies = b"".join(client.ask(pipeline(piece)) for piece in pieces)
        statistics, timings = node.service.statistics, node.turn.timings
        counted = (statistics.counts.hits, statistics.counts.misses, sum(timings.writes.counts))
        calls = statistics.command_calls, statistics.errors
        outcomes.append((replies, counted, calls, client.ask(*(f"GET {it}" for it in "abcfg"))))
        assert bool(statistics.counts.ridden) == (pieces == [text])
    assert outcomes[0] == outcomes[1]
