"""Whole clusters under random faults, all of which come from the seed.

These are seeds under special conditions. `make sim` runs the ordinary ones of each kind.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from eraft import limits
from eraft.shardkv.moves import bucket_export
from eraft.storage.memory_store import MemoryStore
from eraft.tools.supervisor.lifecycle import processes
from tests.sim.attempts import Mode
from tests.sim.moving import simulate_moves
from tests.sim.run import LEASES_EVERY, OPENS_EVERY, SLOW_DISKS_EVERY, Profile, simulate
from tests.sim.sized_clients import SizedClients
from tests.storage.pausing import PausingScan

pytestmark = pytest.mark.ci


DIGESTS = f"""
from tests.sim.moving import simulate_moves
from tests.sim.run import simulate
print([simulate(seed).digest for seed in (1, 2, {OPENS_EVERY})], simulate_moves(1).digest)
"""


@pytest.mark.system
def test_random_faults_while_tiny_memory_budgets_change() -> None:
    def count_refusals(seed: int) -> int:
        simulation = Mode(moves=True, types=True).simulation(seed)
        simulation.run()
        return sum(it.over_budget for each in simulation.collection_clients for it in each.callers)

    assert any(map(count_refusals, (6, 16, 20))), "no command has met a budget"


@pytest.mark.system
def test_databases_with_sizes_evict_and_refuse_under_random_faults() -> None:
    def evicts_and_refuses(seed: int) -> bool:
        simulation = Mode(standalone=True, sizes=True).simulation(seed)
        simulation.run()
        [clients] = (it for it in simulation.applications if isinstance(it, SizedClients))
        return clients.counts["evictions"] > 0 and clients.counts["refusals"] > 0

    assert any(map(evicts_and_refuses, (2, 3, 4))), "no seed has both evictions and refusals"


@pytest.mark.system
def test_a_long_script_reads_pages_that_reach_the_store_meanwhile() -> None:
    Mode(moves=True, types=True).simulation(71031).run()


@pytest.mark.system
def test_a_leader_commits_a_change_of_members_and_crashes_before_its_turn() -> None:
    simulate(10631)


@pytest.mark.system
def test_a_replica_joins_a_group_before_its_founders_exist() -> None:
    simulate_moves(10178)


@pytest.mark.system
def test_workers_are_not_idle_while_a_push_is_on_its_way() -> None:
    Mode(moves=False, types=True).simulation(70159).run()


@pytest.mark.system
def test_the_tasks_are_counted_though_a_wiped_node_knows_no_leader() -> None:
    simulation = Mode(types=True, standalone=True).simulation(508)
    simulation.run()
    assert simulation.nemesis.victims


@pytest.mark.system
@pytest.mark.parametrize("seed", [1, 2])
def test_clients_wait_for_room_in_entries(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """An entry is full after one command, so clients and their pipelines wait in line."""
    monkeypatch.setattr(limits, "ENTRY_TARGET_BYTES", 1)
    simulate(seed)


@pytest.mark.system
@pytest.mark.parametrize("mode", [Mode(), Mode(moves=True, types=True, standalone=True)])
def test_lease_reads(mode: Mode) -> None:
    mode.simulation(LEASES_EVERY - 1).run()


@pytest.mark.system
def test_slow_disks() -> None:
    simulate(SLOW_DISKS_EVERY)


@pytest.mark.system
@pytest.mark.parametrize("run", [simulate, simulate_moves])
def test_scans_may_pause_anywhere(run, monkeypatch: pytest.MonkeyPatch) -> None:
    """As those of RocksDB do among tombstones."""
    monkeypatch.setattr(MemoryStore, "sliced_scan", PausingScan.of_store)
    monkeypatch.setattr(bucket_export, "PAUSES_PER_PAGE", 1)
    run(1)


@pytest.mark.system
@pytest.mark.parametrize("seed", [1, 2])
def test_more_nodes_and_groups(seed: int) -> None:
    simulate(seed, Profile(nodes=5, groups=2, ticks=300))


@pytest.mark.system
@pytest.mark.usefixtures("compiled")
def test_a_seed_is_the_same_with_every_implementation_and_hash_seed() -> None:
    digests = set()
    for implementation, hash_seed in (("cython", "0"), ("cython", "1"), ("python", "2")):
        environment = {**os.environ, "ERAFT_IMPL": implementation, "PYTHONHASHSEED": hash_seed}
        done = subprocess.run(
            [sys.executable, "-c", DIGESTS], env=environment, capture_output=True, check=True
        )
        digests.add(done.stdout)
    assert len(digests) == 1, digests


def workers(pid: int) -> list[int]:
    """Return the processes that run seeds for `make sim`."""
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return [
        int(child)
        for child in children
        if b"spawn_main" in Path(f"/proc/{child}/cmdline").read_bytes()
    ]


def test_a_worker_process_that_dies_ends_the_run() -> None:
    command = [sys.executable, "-m", "tests.sim", "--seeds", "1000000", "--jobs", "2"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as run:
        try:
            assert processes.wait_until(lambda: len(workers(run.pid)) == 2, 60.0)
            found = workers(run.pid)
            os.kill(found[0], signal.SIGKILL)
            _, complaint = run.communicate(timeout=60.0)
        except BaseException:
            for pid in (*workers(run.pid), run.pid):
                os.kill(pid, signal.SIGKILL)
            raise
    assert run.returncode == 1
    assert b"BrokenProcessPool" in complaint
    assert not any(Path(f"/proc/{pid}").exists() for pid in found)
