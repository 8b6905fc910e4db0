"""Collections, databases and disks, as the console, the metrics and `eraft status` get them."""

import pytest

from eraft import limits
from eraft.diagnosis import problems, usage_problems
from eraft.diagnosis.usage_records import Database, Disk, Usage
from eraft.node.monitoring.usage import view
from eraft.node.monitoring.usage.usage_sampler import DiskTrend
from eraft.tools.cluster_client import status_report
from tests.node.monitoring.site import SAMPLE, Site, jobs
from tests.node.relay.fronts import answer, gid_of

pytestmark = pytest.mark.slow
JOB = "j" * 100


@pytest.fixture
def site() -> Site:
    return Site()


@pytest.mark.ci
@pytest.mark.parametrize("end", ["FLUSHDB", "FLUSHALL", "SET q text", "PEXPIRE q 1", "RENAME h q"])
def test_a_collection_that_is_gone_is_not_shown(site: Site, end: str) -> None:
    site.do(f"RPUSH q {jobs(100, JOB)}", "HSET h f v")
    assert [*site.collections()] == ["q"]
    site.do(end)
    assert site.collections() == {}


@pytest.mark.ci
def test_among_many_collections_the_longest_are_found(site: Site) -> None:
    site.do(*(f"RPUSH q{n} {jobs(1 + n % 3)}" for n in range(2000)))
    site.do(f"RPUSH long {jobs(500)}", "ZADD z 1 a", f"RPUSH {'x' * 300} {jobs(9)}")
    keys = site.collections()
    assert (len(keys), site.page()["more_queues"]) == (1 + limits.LONGEST_SHOWN, True)
    assert (keys["long"]["length"], keys["z"]["length"]) == (500, 1)
    assert sum(it.startswith("x" * 256 + "...") for it in keys) == 1
    for node in site.world.nodes.values():
        assert len(node.replicas[1].rows.longest.known) <= limits.LONGEST_KNOWN + 1
    assert len(site.metrics()["eraft_queue_length"]) == len(keys)
    site.do(*(f"DEL q{n}" for n in range(2000)))
    site.run("RPUSH new a", samples=2)
    assert "new" in site.collections()


@pytest.mark.system
def test_databases_have_keys_bytes_and_the_clients_of_all_nodes(site: Site) -> None:
    for node_id in (1, 2, 3):
        answer(site.world, site.world.connect(node_id), "SELECT 5")
    site.do("SELECT 2", *(f"SET key{n} {JOB}" for n in range(6000)))
    site.do(*[f"RPUSH q {jobs(1000, JOB)}"] * 9, "LTRIM q 6000 -1", "SELECT 4", "SET a b")
    site.tick(45 * SAMPLE)
    large, small, empty = site.page()["databases"]
    assert (large["database"], large["keys"], large["clients"]) == (2, 6001, 0)
    assert large["size_bytes"] == pytest.approx(6000 * 135 + 3000 * 105, rel=0.15)
    assert (small["keys"], small["clients"], 0 < small["size_bytes"] < 50) == (1, 1, True)
    assert (empty["database"], empty["keys"], empty["clients"]) == (5, None, 3)


def test_standalone_mode_says_which_databases_are_not_served() -> None:
    site = Site(groups=2)
    other = next(it for it in range(16) if gid_of(site.world, it) != gid_of(site.world))
    spans = tuple((a, b) for a, b, gid in site.world.table.buckets if gid == gid_of(site.world))

    def headline(*used: int) -> str:
        groups = {1: problems.GroupState((1,), leader=False, ranges=spans)}
        state = problems.State(1, {}, groups, standalone=True, used=frozenset(used))
        (problem,) = found = problems.find(state)
        assert "its databases are not served" in problem.what
        return problems.headline(state, found)

    assert headline(0) == "No key is served"
    assert headline(0, other) == "db0 is not served"
    assert headline(other).count("db") == 8
    site.do("SET a b")
    site.tick(SAMPLE)
    assert site.watches[1]._state.used == {0}


@pytest.mark.parametrize(
    ("lost_bytes", "full_in_s"),
    [
        (lambda s: 1000 * s, 6400),
        (lambda s: 1000 * (s % 400), None),
        (lambda s: (s > 900) << 22, None),
    ],
    ids=["fills", "compactions", "one-import"],
)
def test_only_a_disk_that_keeps_filling_has_an_end(lost_bytes, full_in_s) -> None:
    trend = DiskTrend()
    for second in range(0, 3601, 2):
        trend.note(second, 10**7 - lost_bytes(second))
        assert second > 280 or trend.full_in_s is None
    assert trend.full_in_s == (full_in_s and pytest.approx(full_in_s, rel=0.01))


def test_a_disk_that_fills_soon_is_a_problem() -> None:
    def sample(full_in_s: int) -> Usage:
        return Usage((), False, (Database(0, 1, 0, None, None),), Disk(1, 2, full_in_s))

    usage = view.of_cluster({1: sample(3600), 2: sample(limits.DISK_FILLS_S)}, {}, None, 0)
    ((problem, _),) = usage_problems.find(status_report.NO_USAGE | usage, standalone=True)
    assert problem.what == "The disk of node 1 is full in about 1h00m."
