"""Readers that wait for a stream which changes under them. Redis 7.4 confirms the replies."""

from collections.abc import Iterator
from contextlib import closing
from io import BytesIO

import pytest

from tests.node.commands.decoding import decoded
from tests.node.relay.fronts import answer, replies
from tests.shardkv.commands.frames import Frame
from tests.shardkv.commands.redis_server import Connection, program_of, redis_server
from tests.sim.opening import opened

SETUP = ("XGROUP CREATE k g 0 MKSTREAM", "XGROUP CREATE {k}2 g 0 MKSTREAM")
CONSUMER = "XREADGROUP GROUP g c BLOCK 0 STREAMS k {k}2 > >"
READER = "XREAD BLOCK 0 STREAMS k {k}2 $ +"
NO_GROUP = b"-NOGROUP No such key '%b' or consumer group 'g' in XREADGROUP with GROUP option\r\n"
WRONG_TYPE = b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
ENTRY = replies([[b"k", [[b"1-0", [b"f", b"v"]]]]])
SCENARIOS = [
    (CONSUMER, "DEL {k}2", NO_GROUP % b"{k}2"),
    (CONSUMER, "PEXPIRE k 1", NO_GROUP % b"k"),
    (CONSUMER, "RENAME k {k}3", NO_GROUP % b"k"),
    (CONSUMER, "XGROUP DESTROY k g", NO_GROUP % b"k"),
    (CONSUMER, "SET k v", WRONG_TYPE),
    (CONSUMER, "XGROUP DELCONSUMER k g c | XADD k 1 f v", ENTRY),
    (CONSUMER, "MULTI | DEL k | XGROUP CREATE k g 0 MKSTREAM | EXEC | XADD k 1 f v", ENTRY),
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS k >", "FLUSHALL", NO_GROUP % b"k"),
    (READER, "SET k v | DEL k | XADD k 1 f v", ENTRY),
    (READER, "SET {k}2 v | XADD k 1 f v", WRONG_TYPE),
]
"""The command that waits, those of another client, and the reply of the first."""


@pytest.mark.parametrize("mode", ["cluster", "standalone"])
@pytest.mark.parametrize(("read", "changes", "expected"), SCENARIOS)
def test_a_reader_is_answered_as_by_redis(
    mode: str, read: str, changes: str, expected: bytes
) -> None:
    world = opened(nodes=1, mode=mode)
    client, reader = world.connect(1), world.connect(1)
    answer(world, client, *SETUP)
    reader.send(read)
    world.tick(2)
    for change in changes.split(" | "):
        assert not reader.received
        client.send(change)
        world.tick(3)
    world.until(lambda: reader.received)
    assert reader.received == expected


@pytest.mark.parametrize("read", [CONSUMER, "XREADGROUP GROUP g c BLOCK 0 STREAMS k >"])
def test_a_consumer_exists_while_it_waits_for_its_first_entry(read: str) -> None:
    world = opened(nodes=1)
    client, reader = world.connect(1), world.connect(1)
    answer(world, client, *SETUP)
    reader.send(read)
    world.tick(2)
    (consumer,) = decoded(answer(world, client, "XINFO CONSUMERS k g"))
    assert (consumer[1], consumer[-2:], reader.received) == (b"c", [b"inactive", -1], b"")


@pytest.fixture(scope="module")
def redis(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Connection]:
    if (program := program_of("7.4")) is None:
        pytest.skip("redis-server 7.4 is not installed: ERAFT_NEWER_SERVERS")
    with redis_server(tmp_path_factory.mktemp("redis"), cluster=False, program=program) as server:
        yield server


@pytest.mark.slow
@pytest.mark.parametrize(("read", "changes", "expected"), SCENARIOS)
def test_redis_answers_so(redis: Connection, read: str, changes: str, expected: bytes) -> None:
    redis.pipeline([it.encode().split() for it in ("FLUSHALL", *SETUP)])
    with closing(Connection(redis.port)) as reader:
        reader.send(*read.encode().split())
        while b"blocked_clients:1" not in redis.execute(b"INFO", b"clients"):
            pass
        assert len(redis.execute(b"XINFO", b"CONSUMERS", b"k", b"g")) == (read != READER)
        for change in changes.split(" | "):
            redis.execute(*change.encode().split())
        assert reader.read_frame() == Frame.read(BytesIO(expected))
