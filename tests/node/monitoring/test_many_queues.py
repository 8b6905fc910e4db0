"""The queue in trouble is watched, however many healthy ones there are."""

from unittest.mock import Mock

import pytest

from eraft import limits
from eraft.databases import BUCKET_OF
from eraft.jobs.declaration import QueueId, Signs
from eraft.jobs.libraries.celery import _workers
from eraft.node.monitoring.queues.watch_list import WatchList
from eraft.tools.cluster_client.admin import encode
from tests.jobs.payloads import sidekiq
from tests.node.clients.steering import transfer
from tests.node.monitoring.site import SAMPLE, Site, jobs
from tests.node.relay.fronts import gid_of, leader_of, shard_of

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


@pytest.mark.ci
def test_a_plain_list_that_its_worker_kept_empty_is_found_stuck(site: Site) -> None:
    fill(site, TENANTS[:4], 5)
    work(site, 2, TENANTS[:4])
    site.visit("mail")
    site.do(f"LPUSH mail {jobs(20)}")
    assert stuck(work(site, 10, TENANTS[:4])) == ["mail"]


@pytest.mark.ci
def test_the_keys_of_replies_make_room_and_take_none(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUES_OMITTED", 2)
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 5.0)
    busy = TENANTS[:4]
    fill(site, busy, 5)
    site.visit("reply-1", "reply-2")
    site.wait("BLPOP mail 10")
    site.visit("reply-3", "reply-4")
    site.visit("reply-5", "reply-6")
    work(site, 2, busy)
    site.do(f"LPUSH mail {jobs(20)}")
    fill(site, ["billing"], 1)
    assert {*stuck(work(site, 9, busy))} == {"billing", "mail"}


@pytest.mark.ci
def test_the_list_of_an_omitted_queue_is_no_second_queue(site: Site) -> None:
    fill(site, TENANTS[:4], 5)
    site.tick(SAMPLE)
    bind(site, "mail")
    site.wait("PSUBSCRIBE /0.celery.pidbox")
    site.do("HSET unacked tag of-a-long-task")
    site.visit("mail")
    site.do("LPUSH mail a b")
    assert stuck(work(site, 10, TENANTS[:4])) == []


@pytest.mark.ci
def test_a_stuck_queue_stays_in_view_when_a_restarted_node_leads(site: Site) -> None:
    site.visit("mail")
    site.do("LPUSH mail a b", "RPOP mail")
    fill(site, TENANTS[:4], 5)
    assert stuck(work(site, 8, TENANTS[:4])) == ["mail"]
    leader = leader_of(site.world)
    (restarted,) = {1, 2, 3} - {leader, site.node_id}
    site.world.crash(restarted)
    site.start(restarted)
    watches = site.watches
    site.watches = {restarted: watches[restarted]}  # it fills its list before any report comes
    site.tick(2 * SAMPLE)
    site.watches = watches
    work(site, 3, TENANTS[:4])
    transfer(site.world, 1, restarted)
    for _ in range(3):
        assert stuck(work(site, 1, TENANTS[:4])) == ["mail"]


@pytest.mark.ci
def test_a_stuck_queue_stays_in_view_after_a_move_to_a_crowded_group(monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUES_WATCHED", 4)
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 9.0)
    site = Site(groups=2)
    crowded = 3 - gid_of(site.world)
    databases = [it for it in range(16) if gid_of(site.world, it) == crowded][:4]
    fill(site, ["billing"], 1)
    for database, name in zip(databases, TENANTS, strict=False):
        site.do(f"SELECT {database}", f"SET {key(name).replace('pending', 'paused')} 1")
        fill(site, [name], 1)
    site.tick(5 * SAMPLE)
    assert site.stuck() == {"billing"}
    monkeypatch.setattr(limits, "QUEUE_REPORT_S", 5.0)
    site.order("MOVE", str(crowded), str(BUCKET_OF[0]))
    for _ in range(10):
        site.tick(SAMPLE)
        queues = work(site, 0)
        assert "billing" in queues
    assert stuck(queues) == ["billing"]


def bind(site: Site, *names: str) -> None:
    site.do(*(f"SADD _kombu.binding.{it} {it}\x06\x16\x06\x16{it}" for it in names))


def crowd_celery(site: Site) -> None:
    """Let Celery have one worker, a dead one's task, and a watched queue among those of Asynq."""
    site.do("CONFIG SET watched-queues 0:named=600")
    bind(site, "named")
    fill(site, TENANTS[:4], 1000)
    site.do("HSET unacked tag of-a-dead-worker")
    site.wait("PSUBSCRIBE /0.celery.pidbox")
    work(site, 2, TENANTS[:4])


@pytest.mark.ci
def test_a_celery_worker_of_an_omitted_queue_counts_as_idle(site: Site) -> None:
    crowd_celery(site)
    bind(site, "other", "nightly")
    site.wait("BRPOP other 0")
    site.do("LPUSH nightly job")
    assert "nightly" in stuck(work(site, 10, TENANTS[:4]))


@pytest.mark.ci
def test_an_omitted_celery_queue_knows_of_idle_moments_between_its_samples() -> None:
    def sample(name: bytes, now_s: float, *, is_idle: bool) -> bool:
        queue = queues.get((0, "celery", name))
        queue.sample(reader(is_idle=is_idle), now_s, 0)
        return queue.is_in_trouble

    def reader(*, is_idle: bool) -> Mock:
        signs = Signs(1, is_alive=True, are_all_idle=is_idle)
        read = Mock(database=0, now_ms=0)
        read.call.return_value = 1
        read.arrivals.return_value = read.blocked.return_value = 0
        read.once.side_effect = lambda function, _: signs if function is _workers else {}
        return read

    queues = WatchList(lambda: None)
    for name in (b"often", b"rarely"):
        queues.add(reader(is_idle=False), QueueId("celery", b"", name), name, 0)
    assert not sample(b"rarely", 0, is_idle=False)
    sample(b"often", 110, is_idle=True)
    assert sample(b"rarely", 120, is_idle=False)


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
