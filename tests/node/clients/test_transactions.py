"""MULTI, EXEC and WATCH: replies as those of a real Redis, and all or nothing of what was sent."""

from functools import cache

import pytest

from eraft import limits
from tests.node.clients.pipelines import pipeline, redis_says
from tests.shardkv.commands.redis_server import Connection
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World


@cache
def cluster() -> World:
    """Return the one cluster for all tests of this file."""
    return opened()


SAME = """
MULTI | SET {k}1 2 | GET {k}1 | INCR {k}1 | EXEC | GET {k}1
MULTI | SET {k}1 2 | DISCARD | GET {k}1
MULTI | EXEC | EXEC | DISCARD
MULTI | PING | PING x | ECHO a | GET {k}1 | EXEC
MULTI | PING | ECHO b | UNWATCH | EXEC
MULTI | MULTI | SET {k}1 2 | EXEC
MULTI | WATCH {k}1 | SET {k}1 2 | EXEC
MULTI | SET {k}1 | SET {k}1 2 | EXEC | GET {k}1
MULTI | NOSUCH x | SET {k}1 2 | EXEC | GET {k}1
MULTI | SET {k}1 a | INCR {k}1 | SET {k}2 b | EXEC | GET {k}2
MULTI | SET {k}1 a | SET {j}1 b | EXEC | GET {k}1 | EXEC
MULTI | MSET {k}1 a {j}1 b | EXEC
MULTI | SET {k}1 1 EX 100 | TTL {k}1 | GETDEL {k}1 | EXISTS {k}1 | EXEC
MULTI | SET {k}1 a NX | SET {k}1 b NX | SET {k}1 c XX GET | MGET {k}1 {k}9 | EXEC
MULTI | SET {k}1 x | RESET | GET {k}1 | EXEC
SET {k}1 1 | WATCH {k}1 | MULTI | INCR {k}1 | EXEC
SET {k}1 1 | WATCH {k}1 | SET {k}1 2 | MULTI | INCR {k}1 | EXEC | GET {k}1 | MULTI | PING | EXEC
SET {k}1 1 | WATCH {k}1 | SET {k}1 2 | MULTI | GET {k}1 | EXEC
SET {k}1 1 | WATCH {k}1 | SET {k}1 2 | MULTI | PING | EXEC
SET {k}1 1 | WATCH {k}1 | SET {k}1 2 | UNWATCH | MULTI | GET {k}1 | EXEC
SET {k}1 1 | WATCH {k}1 | SET {k}1 2 | MULTI | GET {k}1 | DISCARD | MULTI | GET {k}1 | EXEC
WATCH {k}1 {k}2 {k}3 | SET {k}3 1 | MULTI | GET {k}1 | EXEC
WATCH {k}1 | WATCH {k}2 | SET {k}1 1 | MULTI | GET {k}1 | EXEC
WATCH {k}1 | WATCH {k}2 | SET {k}2 1 | MULTI | GET {k}1 | EXEC
WATCH {k}1 | DEL {k}1 | MULTI | GET {k}1 | EXEC
SET {k}1 1 | WATCH {k}1 | DEL {k}1 | MULTI | GET {k}1 | EXEC
SET {k}1 1 | WATCH {k}1 | EXPIRE {k}1 100 | MULTI | GET {k}1 | EXEC
SET {k}1 1 EX 100 | WATCH {k}1 | PERSIST {k}1 | MULTI | GET {k}1 | EXEC
SET {k}1 1 | WATCH {k}1 | GET {k}1 | STRLEN {k}1 | MULTI | GET {k}1 | EXEC
WATCH | WATCH {k}1 {j}1 | UNWATCH x | EXEC x | MULTI x | DISCARD x
HELLO 3 | SET {k}1 1 | WATCH {k}1 | SET {k}1 2 | MULTI | GET {k}1 | EXEC | MULTI | GET no{k} | EXEC
CLIENT REPLY SKIP | MULTI | SET {k}1 5 | EXEC
MULTI | CLIENT REPLY | EXEC
MULTI | SET {k}1 | EXEC x | EXEC | GET {k}1
MULTI | DISCARD x | SET {k}1 b | EXEC
MULTI | MULTI x | SET {k}1 b | EXEC
MULTI | WATCH | SET {k}1 b | EXEC
MULTI | PING a b | EXEC
MULTI | SET {k}1 b EX 0 | SET {k}1 b EX x | EXEC
MULTI | EVAL return(1) 0 | PING | EXEC
MULTI | EVAL return(redis.call('incr','{k}1')) 0 | EXEC | GET {k}1
SET {k}1 1 | WATCH {k}1 | SET {k}1 2 | MULTI | EVAL return(redis.call('incr','{k}1')) 0 | EXEC
MULTI | SET {k}1 a | EVAL return(1) 2 {k}1 {j}1 | EXEC | GET {k}1
MULTI | EVALSHA nosuch 0 | EXEC
MULTI | SET {k}1 1 | EVALSHA nosuch 0 | EVALSHA nosuch 1 {k}1 | INCR {k}1 | EXEC
"""


@pytest.mark.parametrize("line", SAME.strip().splitlines())
@pytest.mark.parametrize("at_once", [True, False])
def test_replies_are_those_of_redis(redis: Connection, line: str, at_once: bool) -> None:
    world = cluster()
    lines = ["DEL {k}1 {k}2 {k}3", *line.split(" | "), "ECHO end"]
    client = world.connect(world.leader(1))
    if at_once:
        ours = client.ask(pipeline(*lines))
    else:
        ours = b"".join(client.ask(pipeline(part)) for part in lines)
    theirs = redis_says(redis.port, pipeline(*lines))
    if "HELLO" in line:
        ours, theirs = ours[ours.index(b"+OK") :], theirs[theirs.index(b"+OK") :]
    assert ours == theirs


def test_a_transaction_that_only_reads_may_work_as_much_as_its_commands(world: World) -> None:
    client = world.connect(world.leader(1))
    value = "x" * 4000
    lcs = b"$4000\r\n%b\r\n" % value.encode()
    assert client.ask(f"MSET {{k}}a {value} {{k}}b {value}") == b"+OK\r\n"
    assert client.ask("MULTI", "LCS {k}a {k}b", "EXEC") == b"+OK\r\n+QUEUED\r\n*1\r\n" + lcs


def test_a_transaction_knows_the_time(client: Conversation, world: World) -> None:
    world.run_for(12_000)  # so there are milliseconds
    assert client.ask("MULTI", "TIME", "EXEC").endswith(b"*1\r\n" + client.ask("TIME"))


def test_the_size_of_a_transaction_has_a_limit(
    client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "TRANSACTION_BYTES", 1000)
    replies = client.ask("MULTI", *[f"APPEND k {'x' * 400}"] * 3, "EXEC", "EXISTS k")
    assert replies.count(b"+QUEUED\r\n-REFUSED a transaction has at most") == 1
    assert replies.endswith(b"because of previous errors.\r\n:0\r\n")


@pytest.mark.slow
def test_the_reply_to_a_transaction_has_a_limit(client: Conversation) -> None:
    client.ask(encoded(b"SET", b"a", bytes(limits.VALUE_SIZE_BYTES)))
    replies = client.ask("MULTI", "SET {a}b 1", *["GET a"] * 10, "EXEC", "EXISTS {a}b")
    assert b"\n-REFUSED the reply exceeds 33554432 bytes; nothing" in replies
    assert replies.endswith(b":0\r\n")
