"""CLIENT PAUSE: what waits, what goes on, and that nothing is lost or comes in another order."""

import pytest

from eraft import limits
from tests.node.execution.places import BARE_FRONT, CLUSTER, Place, only_in
from tests.node.relay.fronts import OK, answer, replies
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

READING_SCRIPT = """EVAL_RO "return redis.call('GET', KEYS[1])" 1 a"""
READS = [
    "GET a",
    "MGET a {a}b",
    "STRLEN a",
    "DBSIZE",
    "SCAN 0",
    "MULTI | GET a | EXEC",
    READING_SCRIPT,
]
SCRIPT = """EVAL "return redis.call('INCR', KEYS[1])" 1 a"""
WRITES = [
    *("SET a 1", "INCR a", "SET a 1 KEEPTTL", "FLUSHALL", "MULTI | INCR a | EXEC"),
    *(SCRIPT, f"MULTI | {SCRIPT} | EXEC"),
]
OTHERS = ["PING", "INFO", "CLIENT ID", "HELLO 3", "CONFIG GET timeout", "TIME"]


@pytest.mark.ci
@pytest.mark.parametrize("mode", ["WRITE", "ALL"])
def test_commands_wait_until_the_pause_ends(place: Place, world: World, mode: str) -> None:
    operator = place.connect()
    operator.ask("SET a 1")
    assert operator.ask(f"CLIENT PAUSE 60000 {mode}") == b"+OK\r\n"
    reads, others = READS, OTHERS
    if place.name == CLUSTER:
        reads, others = [*READS, "READONLY | GET a"], [*OTHERS, "CLUSTER SLOTS"]
    stopped = WRITES + (reads if mode == "ALL" else [])
    clients = {sent: place.connect() for sent in reads + WRITES + others}
    for sent, client in clients.items():
        client.send(*sent.split(" | "), "ECHO end")
    world.tick(20 * 30)  # much longer than commands wait for a leader
    waiting = [it for it, client in clients.items() if not client.received.endswith(b"end\r\n")]
    assert waiting == [it for it in clients if it in stopped]
    operator.ask("CLIENT UNPAUSE")
    world.settle()
    assert all(client.received.endswith(b"end\r\n") for client in clients.values())
    assert not any(b"\n-" in b"\n" + client.received for client in clients.values())


@pytest.mark.slow
def test_a_transaction_with_scripts_that_waits_still_watches(place: Place, world: World) -> None:
    client, other = (place.connect() for _ in range(2))
    client.ask("WATCH a")
    other.ask("SET a 1", "CLIENT PAUSE 60000 WRITE")
    client.ask("MULTI", SCRIPT, "EXEC")
    other.ask("CLIENT UNPAUSE")
    world.settle()
    assert client.received == b"+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n"


def test_paused_clients_count_as_blocked(place: Place, client: Conversation) -> None:
    client.ask("CLIENT PAUSE 60000")
    for sent in READS + WRITES:
        place.connect().ask(*sent.split(" | "))
    assert b"\r\nblocked_clients:%d\r\n" % len(READS + WRITES) in client.ask("INFO clients")


@pytest.mark.slow
def test_a_pause_ends_by_itself(place: Place, world: World) -> None:
    client = place.connect()
    client.send("SET a 1", "CLIENT PAUSE 2000", "SET a 2", "GET a")
    world.tick(38)
    assert client.received == b"+OK\r\n" * 2
    world.tick(4)
    assert client.received == b"+OK\r\n" * 3 + b"$1\r\n2\r\n"


@pytest.mark.slow
def test_the_commands_of_a_connection_keep_their_order(place: Place, world: World) -> None:
    operator, client = place.connect(), place.connect()
    operator.ask("CLIENT PAUSE 60000 WRITE")
    client.send("GET n", *["INCR n", "GET n"] * 20, "DBSIZE", "FLUSHALL", "DBSIZE")
    world.tick(60)
    assert client.received == b"$-1\r\n"
    operator.ask("CLIENT UNPAUSE")
    world.settle()
    counted = b"".join(b":%d\r\n$%d\r\n%d\r\n" % (it, len(str(it)), it) for it in range(1, 21))
    assert client.received == b"$-1\r\n" + counted + b":1\r\n+OK\r\n:0\r\n"


@pytest.mark.slow
def test_a_second_pause_only_adds_to_the_first(place: Place, world: World) -> None:
    operator, client = place.connect(), place.connect()
    operator.ask("CLIENT PAUSE 4000 ALL", "CLIENT PAUSE 1 WRITE")
    client.send("GET a")
    world.tick(60)
    assert not client.received
    world.tick(30)
    assert client.received


@pytest.mark.slow
@only_in(CLUSTER)
def test_the_rest_of_the_cluster_goes_on(world: World) -> None:
    """The paused node leads on, and other nodes send it commands that clients sent to them."""
    leader = world.leader(1)
    operator, client = world.connect(leader), world.connect(world.others(leader)[0])
    operator.ask("CLIENT PAUSE 60000")
    world.tick(200)
    assert world.leader(1) == leader
    assert client.ask("READONLY", "GET a") == b"+OK\r\n$-1\r\n"
    assert client.ask("SET a 1").startswith(b"-MOVED ")
    elsewhere = world.connect(world.leader(1))
    elsewhere.send("SET a 1")
    world.crash(leader)
    world.until(lambda: world.ready(1))
    assert world.connect(world.leader(1)).ask("SET a 2") == b"+OK\r\n"


@pytest.mark.slow
@only_in(CLUSTER)
def test_the_time_of_a_pause_does_not_count_as_waiting_for_a_leader(world: World) -> None:
    leader = world.leader(1)
    operator, client = world.connect(leader), world.connect(leader)
    operator.ask("CLIENT PAUSE 60000")
    client.send("SET a 1")
    world.tick(200)
    world.isolate(leader)
    world.until(lambda: not world.nodes[leader].router.groups[1].serving)
    world.tick(4)
    assert not client.received
    world.heal()
    world.until(lambda: bool(client.received))
    assert client.received.startswith(b"-MOVED ")


def test_what_waits_is_dropped_with_its_connection(place: Place, world: World) -> None:
    operator, client = place.connect(), place.connect()
    operator.ask("CLIENT PAUSE 60000")
    client.send("SET a 1")
    world.tick(2)
    client.hang_up()
    world.tick(2)
    assert operator.ask("CLIENT UNPAUSE", "GET a") == b"+OK\r\n$-1\r\n"


def test_a_pause_has_a_limit() -> None:
    client = opened(nodes=1).connect(1)
    assert client.ask(f"CLIENT PAUSE {limits.PAUSE_S * 1000 + 1}").startswith(
        b"-REFUSED clients can"
    )
    assert client.ask("SET a 1") == b"+OK\r\n"
    assert client.ask(f"CLIENT PAUSE {limits.PAUSE_S * 1000}") == b"+OK\r\n"


def test_a_pause_stops_no_earlier_write_of_its_connection(client: Conversation) -> None:
    assert client.ask(encoded(b"SET", b"k", b"v") + b"CLIENT PAUSE 60000 WRITE\r\n") == 2 * OK


def test_a_read_only_script_passes_the_paused_writes_of_others(
    place: Place, client: Conversation
) -> None:
    client.ask("SET a 1", "CLIENT PAUSE 60000 WRITE")
    writer = place.connect()
    writer.ask("INCR a")
    assert client.ask(READING_SCRIPT) == replies(b"1")
    assert not writer.received


@pytest.mark.slow
@pytest.mark.parametrize("write", ["INCR a", SCRIPT])
def test_a_read_only_script_waits_for_the_paused_write_of_its_connection(
    place: Place, client: Conversation, write: str
) -> None:
    operator = place.connect()
    operator.ask("CLIENT PAUSE 60000 WRITE")
    client.send(write, READING_SCRIPT)
    place.world.tick(4)
    assert not client.received
    operator.ask("CLIENT UNPAUSE")
    assert answer(place.world, client) == replies(1, b"1")


@only_in(BARE_FRONT)
def test_a_paused_leader_serves_other_fronts(place: Place, client: Conversation) -> None:
    place.query(place.leader, "CLIENT PAUSE 60000")
    assert client.ask("INCR a", SCRIPT) == replies(1, 2)
    assert client.ask("GET a") == replies(b"2")


def test_a_blocking_pop_waits_as_a_write(place: Place, client: Conversation) -> None:
    operator = place.connect()
    operator.ask("RPUSH jobs x", "CLIENT PAUSE 60000 WRITE")
    assert not client.ask("BLPOP jobs 0")
    assert operator.ask("LLEN jobs") == replies(1)
    operator.ask("CLIENT UNPAUSE")
    assert client.received == replies([b"jobs", b"x"])


@pytest.mark.slow
@pytest.mark.parametrize(
    "commands", [["SET k 1"], ["EVAL 'return 1' 1 k"], ["MULTI", "SET k 1", "EXEC"], ["BLPOP k 0"]]
)
def test_a_paused_client_counts_as_blocked(place: Place, commands: list[str]) -> None:
    place.query(place.node_id, "CLIENT PAUSE 60000 WRITE")
    place.connect().ask(*commands)
    for _ in range(3):
        assert b"blocked_clients:1\r\n" in place.query(place.node_id, "INFO clients")
        place.world.tick()
