"""CLIENT PAUSE: what waits, what goes on, and that nothing is lost or comes in another order."""

import pytest

from eraft import limits
from tests.sim.opening import opened

READS = [
    "GET a",
    "MGET a {a}b",
    "STRLEN a",
    "DBSIZE",
    "SCAN 0",
    "READONLY | GET a",
    "MULTI | GET a | EXEC",
    """EVAL_RO "return redis.call('GET', KEYS[1])" 1 a""",
]
SCRIPT = """EVAL "return redis.call('INCR', KEYS[1])" 1 a"""
WRITES = [
    *("SET a 1", "INCR a", "SET a 1 KEEPTTL", "FLUSHALL", "MULTI | INCR a | EXEC"),
    *(SCRIPT, f"MULTI | {SCRIPT} | EXEC"),
]
OTHERS = ["PING", "INFO", "CLIENT ID", "HELLO 3", "CLUSTER SLOTS", "CONFIG GET timeout", "TIME"]


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["WRITE", "ALL"])
def test_commands_wait_until_the_pause_ends(mode: str) -> None:
    world = opened()
    leader = world.leader(1)
    operator = world.connect(leader)
    operator.ask("SET a 1")
    assert operator.ask(f"CLIENT PAUSE 60000 {mode}") == b"+OK\r\n"
    stopped = WRITES + (READS if mode == "ALL" else [])
    clients = {sent: world.connect(leader) for sent in READS + WRITES + OTHERS}
    for sent, client in clients.items():
        client.send(*sent.split(" | "), "ECHO end")
    world.tick(20 * 30)  # much longer than commands wait for a leader
    waiting = [it for it, client in clients.items() if not client.received.endswith(b"end\r\n")]
    assert waiting == [it for it in clients if it in stopped]
    assert b"\r\nblocked_clients:%d\r\n" % len(stopped) in operator.ask("INFO clients")
    operator.ask("CLIENT UNPAUSE")
    world.settle()
    assert all(client.received.endswith(b"end\r\n") for client in clients.values())
    assert not any(b"\n-" in b"\n" + client.received for client in clients.values())


def test_a_transaction_with_scripts_that_waits_still_watches() -> None:
    world = opened()
    client, other = (world.connect(world.leader(1)) for _ in range(2))
    client.ask("WATCH a")
    other.ask("SET a 1", "CLIENT PAUSE 60000 WRITE")
    client.ask("MULTI", SCRIPT, "EXEC")
    other.ask("CLIENT UNPAUSE")
    world.settle()
    assert client.received == b"+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n"


def test_a_pause_ends_by_itself() -> None:
    world = opened()
    client = world.connect(world.leader(1))
    client.send("SET a 1", "CLIENT PAUSE 2000", "SET a 2", "GET a")
    world.tick(38)
    assert client.received == b"+OK\r\n" * 2
    world.tick(4)
    assert client.received == b"+OK\r\n" * 3 + b"$1\r\n2\r\n"


def test_the_commands_of_a_connection_keep_their_order() -> None:
    world = opened()
    leader = world.leader(1)
    operator, client = world.connect(leader), world.connect(leader)
    operator.ask("CLIENT PAUSE 60000 WRITE")
    client.send("GET n", *["INCR n", "GET n"] * 20, "DBSIZE", "FLUSHALL", "DBSIZE")
    world.tick(60)
    assert client.received == b"$-1\r\n"
    operator.ask("CLIENT UNPAUSE")
    world.settle()
    counted = b"".join(b":%d\r\n$%d\r\n%d\r\n" % (it, len(str(it)), it) for it in range(1, 21))
    assert client.received == b"$-1\r\n" + counted + b":1\r\n+OK\r\n:0\r\n"


def test_a_second_pause_only_adds_to_the_first() -> None:
    world = opened()
    leader = world.leader(1)
    operator, client = world.connect(leader), world.connect(leader)
    operator.ask("CLIENT PAUSE 4000 ALL", "CLIENT PAUSE 1 WRITE")
    client.send("GET a")
    world.tick(60)
    assert not client.received
    world.tick(30)
    assert client.received


def test_the_rest_of_the_cluster_goes_on() -> None:
    """The paused node leads on, and other nodes send it commands that clients sent to them."""
    world = opened()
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


def test_the_time_of_a_pause_does_not_count_as_waiting_for_a_leader() -> None:
    world = opened()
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


def test_what_waits_is_dropped_with_its_connection() -> None:
    world = opened()
    leader = world.leader(1)
    operator, client = world.connect(leader), world.connect(leader)
    operator.ask("CLIENT PAUSE 60000")
    client.send("SET a 1")
    world.tick(2)
    client.hang_up()
    world.tick(2)
    assert operator.ask("CLIENT UNPAUSE", "GET a") == b"+OK\r\n$-1\r\n"


def test_a_pause_has_a_limit() -> None:
    client = opened(nodes=1).connect(1)
    assert client.ask(f"CLIENT PAUSE {limits.PAUSE_S * 1000 + 1}").startswith(b"-ERR clients can")
    assert client.ask("SET a 1") == b"+OK\r\n"
    assert client.ask(f"CLIENT PAUSE {limits.PAUSE_S * 1000}") == b"+OK\r\n"
