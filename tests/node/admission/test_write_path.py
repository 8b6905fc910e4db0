"""The parser and the relay's scanner admit only writes that `classify` finds cheap."""

from collections import Counter
from random import Random

import pytest

from eraft import databases, limits
from eraft.node.admission.write_path import WritePath, classify
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.errors import CommandError
from tests.fuzz.odd_commands import draw, specs
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.system


WRITES = [it for it in specs(Kind.WRITE) if "blocking" not in it.flags]
FILLS = {"list": "RPUSH", "set": "SADD", "hash": "HSET f", "sorted-set": "ZADD 1"}
SIZES = (1, limits.CACHED_ROW_BYTES // 2, limits.CHEAP_WRITE_BYTES + 1)


@pytest.mark.parametrize("mode", ["cluster", "standalone"])
def test_a_write_that_is_admitted_without_an_estimate_is_cheap(mode) -> None:
    world, rng, seen, estimated = opened(mode=mode), Random(1), Counter(), []
    client, shard = world.connect(world.leader(1)), world.nodes[world.leader(1)].replicas[1]
    tag, estimate = databases.TAGS[0] * (mode == "standalone"), shard.expensive.estimate_cost
    shard.expensive.estimate_cost = lambda args: estimated.append(args) or estimate(args)
    for spec in WRITES * 12:
        args = draw(rng, spec, oddness=0)
        try:
            logged = tags.add(spec, validation.admit(spec, args, tag), tag)
        except CommandError:
            continue
        fill, *rest = FILLS.get(spec.group, "SET").encode().split()
        key = spec.key_of(args)
        client.ask(encoded(b"DEL", key), encoded(fill, key, *rest, bytes(rng.choice(SIZES))))
        path = classify(shard, logged).path
        estimated.clear()
        client.ask(encoded(*args))
        assert estimated or path is WritePath.CHEAP, args
        seen[path, bool(estimated)] += 1
    assert seen[WritePath.CHEAP, False] > 100
    assert seen[WritePath.EXPENSIVE, True] > 10
