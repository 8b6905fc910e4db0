"""Reads of a data group's replica."""

import pytest

from eraft import limits
from eraft.node.clients.shard_reads import ROWS_PER_FETCH
from tests.sim.opening import opened


def test_keys_are_counted_once_if_a_later_one_has_to_wait_for_the_clock() -> None:
    world = opened(nodes=1)
    client = world.connect(1)
    client.send("SET key value", "SET due value PX 1")
    world.settle()
    client.received = b""
    world.run_for(2_000)  # the key is due, but the log's clock has not passed its expiry time
    client.send(b"GET key\r\n" * ROWS_PER_FETCH + b"GET due\r\n")
    world.settle()
    assert client.received == b"$5\r\nvalue\r\n" * ROWS_PER_FETCH + b"$-1\r\n"
    counts = world.nodes[1].turn.counts
    assert (counts.hits, counts.misses) == (ROWS_PER_FETCH, 1)


READS = {
    "GET {t}a": b"$6\r\nabcdef\r\n",
    "EXISTS {t}a": b":1\r\n",
    "STRLEN {t}a": b":6\r\n",
    "TYPE {t}a": b"+string\r\n",
    "TTL {t}a": b":100\r\n",
    "PTTL {t}c": b":-2\r\n",
    "EXPIRETIME {t}b": b":4102444800\r\n",
    "PEXPIRETIME {t}b": b":4102444800123\r\n",
    "GETRANGE {t}a 1 -3": b"$3\r\nbcd\r\n",
    "MGET {t}a {t}c {t}b": b"*3\r\n$6\r\nabcdef\r\n$-1\r\n$1\r\nb\r\n",
    "TOUCH {t}a {t}b {t}c {t}a": b":3\r\n",
}


def test_reads_that_are_routed_again_keep_their_meaning() -> None:
    world = opened()
    leader = world.leader(1)
    client = world.connect(leader)
    client.ask("SET {t}a abcdef EX 100", "SET {t}b b PXAT 4102444800123")
    client.received = b""
    client.send("".join(f"{read}\r\n" for read in READS).encode())
    world.nodes[leader].replicas[1].state_machine.ownership.version += 1
    world.tick(4)
    assert client.received == b"".join(READS.values())


def test_a_read_is_not_answered_if_its_bucket_leaves_before_it_is_served() -> None:
    world = opened(nodes=1)
    world.conditions.only_slow_path = frozenset({1})  # the read waits for a turn
    client = world.connect(1)
    client.ask("SET a b", "GET a")
    client.received = b""
    client.send("GET a")
    ownership = world.nodes[1].replicas[1].state_machine.ownership
    ownership.version += 1
    ownership.served[:] = ownership.open[:] = bytes(len(ownership.served))
    world.settle()
    assert client.received == b""
    world.until(lambda: client.received.startswith(b"-"))
    stats = world.connect(1).ask("INFO commandstats")
    assert b"rejected_calls=1" in stats.split(b"cmdstat_get:")[1][:80]


def test_reads_of_large_values_get_the_same_replies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("LARGE_READ_BYTES", "CACHED_ROW_BYTES", "ROWS_FETCHED_BYTES"):
        monkeypatch.setattr(limits, name, 20)
    world = opened()
    client = world.connect(world.leader(1))
    client.ask("SET {t}a abcdef EX 100", "SET {t}b b PXAT 4102444800123")
    for read, reply in READS.items():
        assert client.ask(read) == reply, read
    client.received = b""
    client.send("".join(f"{read}\r\n" for read in READS).encode() * 3)
    world.tick(4)
    assert client.received == b"".join(READS.values()) * 3
