"""Random commands on collections, to the state machine and to a real redis-server."""

import random
from contextlib import closing
from io import BytesIO

import pytest

from eraft._impl import resp
from tests.shardkv.commands.frames import Frame
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.group import Group
from tests.shardkv.random_types import KEYS, TYPES, mixed, module_of
from tests.shardkv.types.trees import check_trees, make_tiny

COMMANDS = 2500


@pytest.mark.slow
@pytest.mark.parametrize("pages", ["real", "tiny"])
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("type_name", TYPES)
def test_replies_are_equal_to_those_of_redis(
    redis: Connection, monkeypatch: pytest.MonkeyPatch, type_name: str, protocol: int, pages: str
) -> None:
    if pages == "tiny":
        make_tiny(monkeypatch)
    rng, module = random.Random(f"{protocol} {pages}"), module_of(type_name)
    normalize = getattr(module, "normalize", lambda _args, reply: reply)
    repair = getattr(module, "repair", lambda *_: [])
    group = Group(wall_ms=2_000_000_000_000)
    commands = [mixed(rng, type_name) for _ in range(COMMANDS)]
    redis.execute(b"FLUSHALL")
    with closing(Connection(redis.port)) as connection:
        connection.frame(b"HELLO", b"%d" % protocol)
        for index, sent in enumerate(commands):
            ours = Frame.read(BytesIO(resp.encode([group.execute(*sent)], 0, 1, protocol)))
            theirs = connection.frame(*sent)
            if b"-" not in (ours.mark, theirs.mark):
                args = [sent[0].upper(), *sent[1:]]
                redis.pipeline(repair(args, ours, theirs))
                ours, theirs = normalize(args, ours), normalize(args, theirs)
            assert ours == theirs, (index, sent)
    check_trees(group.dump())
    group.sweep()
    check_trees(group.dump())
    assert group.execute(b"EXISTS", *KEYS) == redis.execute(b"EXISTS", *KEYS)
