"""WATCH misses no change, and no command behind it overtakes it."""

import pytest

from eraft import limits
from tests.node.clients.pipelines import pipeline
from tests.node.clients.steering import propose
from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World

NULL = b"*-1\r\n"
WRITES = ("MULTI", "INCR {k}n", "EXEC")
READS = ("MULTI", "GET {k}n", "EXEC")
SCRIPT = ("MULTI", "EVAL return(1) 0", "EXEC")


@pytest.fixture
def other(world: World) -> Conversation:
    return world.connect(world.leader(1))


@pytest.mark.slow
@pytest.mark.parametrize("transaction", [WRITES, READS, SCRIPT], ids=lambda it: it[1])
@pytest.mark.parametrize(
    ("meanwhile", "ticks"),
    [
        ("SET k 1", 0),
        ("SET k 1 | DEL k", 0),
        ("SET k 1 | RENAME k {k}2", 0),
        ("SET k 1 | FLUSHALL", 0),
        ("SET k 1 | DEL k | WATCH k", 0),
        ("SET k 1 PX 1", 1),
        ("SET k 1 PX 1", 45),
    ],
)
def test_a_key_that_was_absent_has_changed_if_it_has_existed_since(
    world: World, client: Conversation, other: Conversation, transaction, meanwhile: str, ticks: int
) -> None:
    client.ask("WATCH k")
    other.ask(*meanwhile.split(" | "))
    world.tick(ticks)
    assert client.ask(*transaction).endswith(NULL)
    assert client.ask("EXISTS {k}n") == b":0\r\n"


@pytest.mark.slow
@pytest.mark.parametrize("transaction", [WRITES, READS, SCRIPT], ids=lambda it: it[1])
@pytest.mark.parametrize("before", ["PING", "SET k 1 | DEL k", "SET k 1 PX 1"])
def test_other_keys_and_earlier_deletions_do_not_count(
    world: World, client: Conversation, other: Conversation, transaction, before: str
) -> None:
    other.ask("WATCH k", *before.split(" | "))
    world.run_for(2000)
    client.ask("WATCH k")
    other.ask("SET {k}2 1", "DEL {k}2 k", "WATCH k")
    assert b"+QUEUED\r\n*1\r\n" in client.ask(*transaction)


def test_a_script_of_the_same_entry_counts(
    world: World, client: Conversation, other: Conversation
) -> None:
    client.ask("WATCH k")
    script = b"redis.call('set', 'k', 1) redis.call('del', 'k')"
    other.ask(encoded(b"SCRIPT", b"LOAD", script))
    with world.acting(client.node_id):
        other.client.receive(encoded(b"EVAL", script, b"1", b"k"))
        client.client.receive(pipeline(*WRITES))
    assert client.ask().endswith(NULL)


def test_a_key_that_the_replica_has_forgotten_counts_as_changed(
    world: World, client: Conversation, other: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ABSENT_KEYS", 4)
    client.ask("WATCH k")
    other.ask(*(f"WATCH {{k}}{number}" for number in range(9)))
    assert len(world.nodes[client.node_id].replicas[1].rows.key_index.absent) <= 4
    assert client.ask(*WRITES).endswith(NULL)


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["UNWATCH", "MULTI | DISCARD", "RESET", "MULTI | EXEC x"])
def test_the_end_of_a_watch_does_not_overtake_it(
    client: Conversation, other: Conversation, ending: str
) -> None:
    client.ask(pipeline("WATCH k", *ending.split(" | ")))
    other.ask("SET k 1")
    assert client.ask(*WRITES).endswith(b"*1\r\n:1\r\n")


@pytest.mark.parametrize("pipelined", [True, False])
def test_a_transaction_that_was_sent_behind_a_failed_watch_is_not_executed(
    world: World, client: Conversation, pipelined: bool
) -> None:
    propose(world, "_EXPORT 99 2 0 16383", "_FREEZE 99")
    world.settle()
    client.send(pipeline("WATCH k", *WRITES * pipelined))
    world.until(lambda: client.received.startswith(b"-TRYAGAIN"))
    propose(world, "_RESUME 99 2 0 16383 1")
    world.settle()
    client.ask(*WRITES * (not pipelined))
    world.until(lambda: client.client.answered)
    assert client.received.endswith(NULL if pipelined else b"*1\r\n:1\r\n")


@pytest.mark.slow
@pytest.mark.parametrize("behind", ["", "at once", "later"])
def test_a_watch_that_no_quorum_confirms_counts_only_for_what_was_sent_before_its_error(
    world: World, client: Conversation, behind: str
) -> None:
    world.isolate(client.node_id)
    client.send(pipeline("WATCH k", *["MULTI"] * (behind == "at once")))
    client.send(pipeline(*["MULTI"] * (behind == "later")))
    world.until(lambda: client.received.startswith(b"-CLUSTERDOWN"))
    client.ask(*["MULTI"] * (not behind))
    assert client.ask("EXEC") == (NULL if behind else b"*0\r\n")


def test_a_watch_with_too_many_keys_for_a_command_guards_its_transaction(
    client: Conversation,
) -> None:
    watch = encoded(b"WATCH", *[b"k"] * (limits.COMMAND_KEYS + 1))
    assert client.ask(watch + pipeline(*WRITES)).endswith(NULL)


def test_a_transaction_with_a_token_watches_no_keys(client: Conversation) -> None:
    """After a lost connection the client would send it again, without the watch."""
    replies = client.ask("WATCH k", "MULTI", "ERAFT.ONCE k t", "INCR k", "EXEC", "EXISTS k")
    assert b"-ERR ERAFT.ONCE cannot follow WATCH" in replies
    assert replies.endswith(b"because of previous errors.\r\n:0\r\n")


@pytest.mark.parametrize(("name", "limit"), [("WATCHED_KEYS", 2), ("WATCHED_BYTES", 8)])
def test_watched_keys_have_limits(
    client: Conversation, monkeypatch: pytest.MonkeyPatch, name: str, limit: int
) -> None:
    monkeypatch.setattr(limits, name, limit)
    assert client.ask("WATCH {k}1", "WATCH {k}2 {k}1 {k}2") == b"+OK\r\n" * 2
    replies = client.ask(pipeline("WATCH {k}3", *WRITES))
    assert replies.startswith(b"-REFUSED a connection watches at most") and replies.endswith(NULL)


def test_watched_keys_count_as_memory(world: World, client: Conversation) -> None:
    memory = world.nodes[client.node_id].service.memory
    client.ask(encoded(b"WATCH", bytes(50_000)))
    assert memory.held_bytes > 50_000
    client.ask("UNWATCH")
    assert memory.held_bytes == 0
