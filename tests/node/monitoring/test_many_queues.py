"""The queue in trouble is watched, however many healthy ones there are."""

import pytest

from eraft import limits
from eraft.tools.cluster_client.admin import encode
from tests.jobs.payloads import sidekiq
from tests.node.monitoring.site import SAMPLE, Site, jobs
from tests.node.relay.fronts import leader_of, shard_of

pytestmark = pytest.mark.slow
TENANTS = [f"tenant-{it}" for it in range(12)]


@pytest.fixture
def site(monkeypatch) -> Site:
    monkeypatch.setattr(limits, "QUEUES_WATCHED", 4)
    monkeypatch.setattr(limits, "KEYS_EXAMINED", 4)
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 9.0)
    return Site()


def key(name: str) -> str:
    return f"asynq:{{{name}}}:pending"


def fill(site: Site, names: list[str], count: int) -> None:
    site.do(*(f"LPUSH {key(it)} {jobs(count)}" for it in names))


def work(site: Site, samples: int, names: list[str] = TENANTS) -> dict[str, dict]:
    """Let each queue get a job and lose one before each sample; return the watched queues."""
    commands = (it for name in names for it in (f"LPUSH {key(name)} j", f"RPOP {key(name)}"))
    site.run(*commands, samples=samples)
    return {it["name"]: it for it in site.page()["job_queues"]}


def stuck(queues: dict[str, dict]) -> list[str]:
    return [name for name, it in queues.items() if it["stuck_s"]]


@pytest.mark.ci
def test_a_waiting_job_displaces_a_queue_that_its_workers_keep_empty(site: Site) -> None:
    assert all(it["in_per_minute"] for it in work(site, 5).values())
    fill(site, ["billing"], 1)
    billing = work(site, 3)["billing"]
    assert (billing["waiting"], billing["stuck_s"]) == (1, None)
    assert stuck(work(site, 5)) == ["billing"]


@pytest.mark.ci
def test_a_stuck_queue_displaces_longer_ones_that_move_and_outlasts_a_leader(site: Site) -> None:
    fill(site, TENANTS, 5)
    before = work(site, 5)
    fill(site, ["billing"], 1)
    assert work(site, 3).keys() == before.keys()  # equals do not displace each other
    assert stuck(work(site, 9)) == ["billing"]
    site.world.crash(leader_of(site.world))
    site.tick(SAMPLE)
    assert stuck(work(site, 3)) == ["billing"]


@pytest.mark.ci
def test_a_queue_with_an_old_job_displaces_others_although_it_moves(site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUE_MAX_AGE_S", 12)
    fill(site, TENANTS, 1)
    work(site, 5)
    fill(site, ["slow"], 100)
    queues = work(site, 14, [*TENANTS, "slow"])
    assert [name for name, it in queues.items() if it["old"]] == ["slow"]


@pytest.mark.ci
def test_a_large_backlog_is_watched_before_it_is_in_trouble(site: Site) -> None:
    fill(site, TENANTS, 5)
    work(site, 5)
    fill(site, ["billing"], 1000)
    assert work(site, 3)["billing"]["stuck_s"] is None


@pytest.mark.ci
def test_overdue_jobs_bring_a_queue_back(site: Site) -> None:
    fill(site, TENANTS, 5)
    work(site, 5)
    site.do("HSET bull:due:meta version 6", "XADD bull:due:events * a b")
    site.do("ZADD bull:due:delayed 4096 1")
    assert stuck(work(site, 16)) == ["due"]


@pytest.mark.ci
def test_a_stuck_queue_is_found_beyond_all_limits(monkeypatch) -> None:
    """Its only write is missed, it is the shortest, and not all others can be remembered."""
    for name in ("QUEUES_WATCHED", "QUEUES_OMITTED", "LONGEST_KNOWN"):
        monkeypatch.setattr(limits, name, 4)
    monkeypatch.setattr(limits, "KEYS_MATCHED", 10)
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 5.0)
    site, names = Site(), [f"tenant-{it}" for it in range(20)]
    fill(site, names, 5)
    work(site, 5, names)
    fill(site, [*names, "mail"], 1)
    assert stuck(work(site, 40, names)) == ["mail"]
    assert len(shard_of(site.world).rows.arrivals) < 2 * len(names)


@pytest.mark.ci
def test_a_full_report_leaves_out_empty_queues_and_does_not_count_them(site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUES_REPORTED", 1)
    site.do("SADD asynq:queues a b c")
    site.queues()
    for name in "abc":
        fill(site, [name], 1)
        assert ([*site.queues()], site.page()["omitted_queues"]) == ([name], 0)
        site.do(f"DEL {key(name)}")


@pytest.mark.system
@pytest.mark.parametrize("backlog", [0, 2])
def test_one_stuck_job_is_found_among_2000_queues_of_sidekiq(backlog: int) -> None:
    def push(name: str) -> bytes:
        return encode("LPUSH", f"queue:{name}", sidekiq(queue=name))

    site, names = Site(), [f"tenant-{it}" for it in range(2000)]
    site.do("SET stat:processed 1", encode("SADD", "queues", *names), *map(push, names * backlog))
    turn = [it for name in names for it in (push(name), encode("RPOP", f"queue:{name}"))]
    for number in range(12):  # of 20 s each
        site.do(*turn, *[push("billing")] * (number == 1))
        site.tick(10 * SAMPLE)
    assert site.stuck() == {"billing"}
