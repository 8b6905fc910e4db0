"""A prefetch may name a row several times: a command does, or the commands of an entry."""

from eraft.node.prefetches import Prefetch
from tests.sim.opening import opened


def test_a_prefetch_that_names_a_row_twice_ends() -> None:
    world, done = opened(nodes=1), []
    with world.acting(1) as node:
        rows = node.replicas[1].rows
        keys = [rows.data_prefix + b"k"] * 2
        node.prefetching.for_read(Prefetch(rows, keys, lambda: True, lambda: done.append(True)))
    world.tick()
    assert done == [True]
