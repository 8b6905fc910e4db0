"""The rows of frozen buckets, which the last pass of a move reads."""

from eraft._impl import resp
from tests.shardkv.group import Group
from tests.shardkv.mover import FIRST, KEYS, LAST, Mover
from tests.sim.planted_exceptions import without_compiled_handlers


def test_an_expiration_behind_the_freeze_deletes_nothing() -> None:
    source = Group()
    source.execute("SET", KEYS[0], "v", "PX", 1)
    source.wall_ms += 60_000
    (expiration,) = source.state_machine.due(source.wall_ms, 10)
    mover = Mover(5, FIRST, LAST, source, Group(own=None))
    mover.begin()
    assert mover.freeze() == resp.OK
    assert source.entry(expiration) == [0]
    with without_compiled_handlers():
        assert source.entry(expiration) == [0]
    assert mover.resume(cancelled=True) == resp.OK
    assert source.entry(expiration) == [1]
