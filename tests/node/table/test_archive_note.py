"""What a node remembers of the archive."""

import pytest

from tests.sim.opening import opened

pytestmark = pytest.mark.slow


def test_a_new_gap_outlasts_a_crash() -> None:
    world = opened(nodes=1)
    now_ms = world.nodes[1].turn.wall_ms
    for gap_ms in (0, now_ms):
        with world.acting(1) as node:
            node.catalog.archive.take(1, now_ms, gap_ms)
        world.tick(10)
    world.crash(1)
    world.start(1)
    assert world.nodes[1].catalog.archive.gap_ms == now_ms
