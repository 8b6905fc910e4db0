"""A command that takes all of its keys needs no estimate while those are small."""

import pytest

from eraft import limits
from tests.node.execution.places import Place
from tests.node.relay.fronts import answer
from tests.sim.conversation import encoded

WHOLE = [
    ["RENAME {k}l {k}m"],
    ["COPY {k}l {k}m"],
    ["LPOP {k}l 10"],
    ["SORT {k}l ALPHA STORE {k}m"],
    ["MULTI", "SET {k}s v", "TYPE {k}l", "EXEC"],
]


@pytest.fixture
def estimated(place: Place, monkeypatch: pytest.MonkeyPatch) -> list[list[bytes]]:
    expensive, found = place.world.nodes[place.leader].replicas[1].expensive, []
    estimate = expensive.estimate_cost
    monkeypatch.setattr(expensive, "estimate_cost", lambda it: found.append(it) or estimate(it))
    place.world.tick(2)
    return found


@pytest.mark.parametrize("commands", WHOLE, ids=lambda it: it[0].split()[0])
@pytest.mark.parametrize("elements", [3, limits.PAGE_BYTES])
def test_only_a_key_with_pages_is_estimated(world, client, estimated, commands, elements) -> None:
    answer(world, client, "RPUSH {k}l" + " a" * elements)
    estimated.clear()
    pipeline = b"".join(encoded(*it.encode().split()) for it in commands)
    assert b"-" not in answer(world, client, pipeline)
    assert bool(estimated) == (elements > 3)


def test_so_is_a_key_that_is_about_to_get_pages(world, client, estimated) -> None:
    answer(world, client, "RPUSH {k}l" + " a" * limits.PAGE_BYTES)
    estimated.clear()
    assert answer(world, client, "RENAME {k}l {k}m", "COPY {k}m {k}n") == b"+OK\r\n:1\r\n"
    assert b"COPY" in [args[0] for args in estimated]
