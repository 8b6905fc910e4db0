"""Seeds of `--objects` repeat, and meet the cases that their checks are about."""

from collections import Counter

import pytest

from tests.sim.objects.simulation import ObjectSimulation

pytestmark = [pytest.mark.ci, pytest.mark.system]

RARE = {
    "lost locks",
    "redeliveries",
    "refusals",
    "repeated batches",
    "snapshots",
    "timeouts",
    "unknown outcomes",
    "updates",
}


def test_a_few_seeds_have_snapshots_repeated_batches_and_lost_locks() -> None:
    counts = Counter[str]()
    for seed in range(2, 12):
        simulation = ObjectSimulation(seed)
        simulation.run()
        counts += simulation.counts
        if counts.keys() >= RARE:
            return
    pytest.fail(f"no seed has {RARE - counts.keys()}")


def test_a_seed_gives_the_same_run_with_and_without_a_trace() -> None:
    assert ObjectSimulation(12).run() == ObjectSimulation(12, trace_lines=[]).run()
