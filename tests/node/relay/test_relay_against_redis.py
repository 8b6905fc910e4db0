"""Random commands on keys of any slots get the replies of a standalone Redis."""

import random
from contextlib import closing
from io import BytesIO

import pytest

from tests.node.relay.fronts import standalone
from tests.shardkv.commands.frames import Frame
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.random_types import TYPES, mixed, module_of, server_of
from tests.sim import world as simulated
from tests.sim.conversation import encoded

pytestmark = pytest.mark.ci


KEYS = [b"k", b"{a}", b"other", b"{db1}k"]


@pytest.fixture
def world(monkeypatch, type_name):
    protocol = getattr(module_of(type_name), "LAST_PROTOCOL", simulated.PROTOCOL)
    monkeypatch.setattr(simulated, "PROTOCOL", protocol)
    return standalone()


@pytest.mark.parametrize("type_name", [it for it in TYPES if server_of(it) == "7.0"])
def test_random_commands_are_answered_as_by_redis(ask, standalone_redis, type_name):
    rng, module = random.Random(1), module_of(type_name)
    normalize = getattr(module, "normalize", lambda _, reply: reply)
    repair = getattr(module, "repair", lambda *_: [])
    reworded = getattr(module, "reworded", lambda _, reply: reply)
    commands = [mixed(rng, type_name, KEYS) for _ in range(500)]
    protocol = b"%d" % (2 + TYPES.index(type_name) % 2)
    ask(encoded(b"HELLO", protocol), "SELECT 11")
    received = BytesIO(ask(b"".join(encoded(*it) for it in commands)))
    standalone_redis.execute(b"FLUSHALL")
    with closing(Connection(standalone_redis.port)) as connection:
        connection.frame(b"HELLO", protocol)
        for sent in commands:
            ours, theirs = Frame.read(received), reworded(sent, connection.frame(*sent))
            if b"-" not in (ours.mark, theirs.mark):
                args = [sent[0].upper(), *sent[1:]]
                standalone_redis.pipeline(repair(args, ours, theirs))
                ours, theirs = normalize(args, ours), normalize(args, theirs)
            assert ours == theirs, sent
