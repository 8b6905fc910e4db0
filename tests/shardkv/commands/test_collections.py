"""Random commands on collections, to the state machine and to a real redis-server."""

import os
import random
from collections.abc import Callable
from contextlib import closing
from io import BytesIO

import pytest

from eraft._impl import resp
from tests.shardkv.commands.comparison import compare
from tests.shardkv.commands.frames import Frame
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.group import Group
from tests.shardkv.random_types import KEYS, TYPES, is_of_protocol_3, mixed, module_of, server_of
from tests.shardkv.types.trees import check_trees, make_tiny

pytestmark = pytest.mark.slow


COMMANDS = int(os.environ.get("ERAFT_COMPARED_COMMANDS", "2500"))


@pytest.mark.parametrize("pages", ["real", "tiny"])
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("type_name", TYPES)
def test_replies_are_equal_to_those_of_redis(
    servers: Callable[[str], Connection],
    monkeypatch: pytest.MonkeyPatch,
    type_name: str,
    protocol: int,
    pages: str,
) -> None:
    redis = servers(server_of(type_name))
    if pages == "tiny":
        make_tiny(monkeypatch)
    rng, module = random.Random(f"{protocol} {pages}"), module_of(type_name)
    normalize = getattr(module, "normalize", lambda _args, reply: reply)
    repair = getattr(module, "repair", lambda *_: [])
    reworded = getattr(module, "reworded", lambda _args, reply: reply)
    group = Group(wall_ms=2_000_000_000_000)
    if not is_of_protocol_3(type_name):
        group.configure()
    commands = [mixed(rng, type_name) for _ in range(COMMANDS)]
    redis.execute(b"FLUSHALL")
    with closing(Connection(redis.port)) as connection:
        connection.frame(b"HELLO", b"%d" % protocol)
        for index, sent in enumerate(commands):
            ours = Frame.read(BytesIO(resp.encode([group.execute(*sent)], 0, 1, protocol)))
            theirs = reworded(sent, connection.frame(*sent))
            if b"-" not in (ours.mark, theirs.mark):
                args = [sent[0].upper(), *sent[1:]]
                redis.pipeline(repair(args, ours, theirs))
                ours, theirs = normalize(args, ours), normalize(args, theirs)
            assert ours == theirs, (index, sent)
    check_trees(group.dump())
    group.sweep()
    check_trees(group.dump())
    assert group.execute(b"EXISTS", *KEYS) == redis.execute(b"EXISTS", *KEYS)


def test_small_collections_come_in_the_order_of_redis(redis: Connection) -> None:
    """Redis does not promise it, but programs rely on it."""
    lines = (
        "HSET h z 1 a 2 m 3 7 4 | HDEL h a | HSET h a 5 z 6 | HGETALL h | HKEYS h | HVALS h"
        " | HSCAN h 0 COUNT 1 | HRANDFIELD h 9 | SADD {s}1 10 -3 7 2 | SADD {s}2 7 10 5"
        " | SMEMBERS {s}1 | SSCAN {s}1 0 COUNT 1 | SINTER {s}1 {s}2 | SUNION {s}1 {s}2"
        " | SDIFF {s}1 {s}2 | SRANDMEMBER {s}1 9 | SPOP {s}1 9"
    )
    compare(redis, [line.encode().split() for line in lines.split(" | ")])


@pytest.mark.parametrize(("add", "scan", "width"), [(b"HSET", b"HSCAN", 2), (b"SADD", b"SSCAN", 1)])
def test_one_call_scans_as_many_elements_as_in_redis(
    redis: Connection, group: Group, add: bytes, scan: bytes, width: int
) -> None:
    redis.execute(b"FLUSHALL")
    for server in (redis, group):
        server.execute(add, b"k", *(b"%d" % number for number in range(512 * width)))
        assert server.execute(scan, b"k", b"0")[0] == b"0"
        server.execute(add, b"k", *[b"-1"] * width)
        assert server.execute(scan, b"k", b"0")[0] != b"0"
