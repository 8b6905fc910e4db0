"""The rows that a released program has stored without `data_prefix` reach every member."""

from pathlib import Path

import pytest

from eraft.storage.hosted_rows import DATA_PREFIX
from tests.sim.conditions import Conditions
from tests.sim.world import World

from .directories import disk_of, unpacked
from .store_program import GID, IDS, Ledger

pytestmark = pytest.mark.slow


COUNTS = {b"early": b"1", b"both": b"2", b"late": b"1"}
EXPECTED = COUNTS | {DATA_PREFIX + name: count for name, count in COUNTS.items()}


def test_upgraded_members_and_a_new_one_have_all_rows(tmp_path: Path) -> None:
    home, conditions = unpacked("35ac6e2f-program", "program", tmp_path), Conditions()
    disks = {it: disk_of(home / f"n{it}", conditions) for it in IDS}
    world = World(len(IDS), conditions=conditions, disks=disks, state_machine=Ledger)
    new = world.add(world.metaserver)
    world.until(lambda: world.meta(1, "REPLICAS", str(GID), "ADD", str(new)).startswith(b"$"))

    def have_compared() -> bool:
        replicas = [it.replicas.get(GID) for it in world.nodes.values()]
        noted = {0 if it is None else it.checks.noted.index for it in replicas}
        return len(noted) == 1 and 0 not in noted

    world.until(have_compared, ticks=1200)
    for node in world.nodes.values():
        assert dict(node.replicas[GID].rows.scan(b"", b"\xff")) == EXPECTED
        assert not node.quarantines
