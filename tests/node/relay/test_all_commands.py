"""Each command of the table does in a database what it does in one slot of a cluster."""

import random
import re

import pytest

from tests.node.relay.fronts import answer
from tests.shardkv import random_commands, random_types
from tests.sim.conversation import encoded
from tests.sim.opening import opened

CALL = b"return redis.pcall(unpack(ARGV))"
WRAPPERS = {
    "alone": lambda args, _: encoded(*args),
    "transaction": lambda args, _: encoded(b"MULTI") + encoded(*args) + encoded(b"EXEC"),
    "script": lambda args, _: encoded(b"EVAL", CALL, b"1", b"k", *args),
    "token": lambda args, number: encoded(b"ERAFT.ONCE", b"k", b"%d" % number, *args),
}
DIFFERENT = (b"MEMORY", b"SORT", b"SORT_RO", b"COPY", b"WATCH")
"""They count the tag, or know databases."""
BY_CHANCE = (b"SRANDMEMBER", b"HRANDFIELD", b"ZRANDMEMBER")
"""The work of a replica so far seeds them, so only their errors and counts have to be equal."""


@pytest.mark.slow
@pytest.mark.parametrize("wrapper", WRAPPERS)
def test_random_commands_get_the_replies_of_cluster_mode(wrapper):
    rng, keys = random.Random(wrapper), random_types.KEYS
    worlds = [opened(nodes=1, mode=mode) for mode in ("cluster", "standalone")]
    now_us = max(world.now_us for world in worlds) + 200_000
    for world in worlds:
        world.run_for(now_us - world.now_us)
    clients = [world.connect(1) for world in worlds]
    for number in range(500):
        if number % 3:
            args = random_types.mixed(rng, rng.choice(random_types.TYPES))
        else:
            args = random_commands.command(rng, own=True, keys=keys)
        if args[0].upper() in DIFFERENT:
            continue
        sent = WRAPPERS[wrapper](args, number)
        expected = answer(worlds[0], clients[0], sent)
        if b"CROSSSLOT" not in expected and b"non local key" not in expected:
            found = answer(worlds[1], clients[1], sent)
            if args[0].upper() in BY_CHANCE and b"-" not in expected[:1]:
                found, expected = (
                    re.findall(rb"(?m)^[*-][\dA-Z]+", it)[:1] for it in (found, expected)
                )
            assert found == expected, args
