"""Each command of the table does in a database what it does in one slot of a cluster."""

import random

import pytest

from tests.node.relay.fronts import answer
from tests.shardkv import random_commands, random_types
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


CALL = b"return redis.pcall(unpack(ARGV))"
WRAPPERS = {
    "alone": lambda args, _: encoded(*args),
    "transaction": lambda args, _: encoded(b"MULTI") + encoded(*args) + encoded(b"EXEC"),
    "script": lambda args, _: encoded(b"EVAL", CALL, b"1", b"k", *args),
    "token": lambda args, number: encoded(b"ERAFT.ONCE", b"k", b"%d" % number, *args),
}
DIFFERENT = (b"MEMORY", b"SORT", b"SORT_RO", b"COPY", b"WATCH")
"""They count the tag, or know databases."""
DRAWS = (b"SRANDMEMBER s", b"HRANDFIELD h -3 WITHVALUES", b"ZRANDMEMBER z 5", b"SRANDMEMBER s -300")


def both_modes():
    """Return a world in cluster mode and a standalone one, whose clocks are equal."""
    worlds = [opened(nodes=1, mode=mode) for mode in ("cluster", "standalone")]
    now_us = max(world.now_us for world in worlds) + 200_000
    for world in worlds:
        world.run_for(now_us - world.now_us)
    return worlds


@pytest.mark.ci
@pytest.mark.parametrize("wrapper", WRAPPERS)
def test_random_commands_get_the_replies_of_cluster_mode(wrapper):
    rng, keys, worlds = random.Random(wrapper), random_types.KEYS, both_modes()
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
            assert answer(worlds[1], clients[1], sent) == expected, args


def test_both_modes_draw_the_same_members_and_new_ones_each_time():
    members = [b"%d" % number for number in range(100)]
    pairs = [word for member in members for word in (member, member)]
    found = []
    for world in both_modes():
        client = world.connect(1)
        for name, key, words in (
            (b"SADD", b"s", members),
            (b"HSET", b"h", pairs),
            (b"ZADD", b"z", pairs),
        ):
            answer(world, client, encoded(name, b"{k}" + key, *words))
        commands = [it.replace(b" ", b" {k}", 1).split() for it in DRAWS] * 2
        sent = [
            wrap(args, number) for wrap in WRAPPERS.values() for number, args in enumerate(commands)
        ]
        found.append([answer(world, client, it) for it in sent])
    assert found[0] == found[1]
    assert len(set(found[0])) > 0.8 * len(found[0])
