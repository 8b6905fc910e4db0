"""Queues whose alerts must neither be missing nor false, whatever happens around them."""

import pytest

from eraft import limits
from eraft.databases import BUCKET_OF
from eraft.shardkv import fence
from eraft.tools.cluster_client.admin import encode
from tests.node.monitoring.site import SAMPLE, Site, jobs
from tests.node.relay.fronts import answer, gid_of, leader_of

pytestmark = [pytest.mark.slow, pytest.mark.ci]


@pytest.fixture
def site(monkeypatch) -> Site:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 9.0)
    return Site()


def test_an_idle_celery_worker_of_other_queues_does_not_stand_in_for_dead_ones(site: Site) -> None:
    site.do(*(f"SADD _kombu.binding.{it} {it}\x06\x16\x06\x16{it}" for it in ("a", "b", "nightly")))
    site.do("LPUSH nightly job", "HSET unacked tag of-a-dead-worker")
    site.wait("PSUBSCRIBE /0.celery.pidbox")
    for _ in range(4):  # some samples fall between two of its pops
        site.visit("a", "b")
    site.wait("BRPOP a b 0")
    assert site.stuck() == {"nightly"}
    site.wait("PSUBSCRIBE /0.celery.pidbox")  # a second worker, which is busy
    site.queues()
    assert site.stuck() == set()


def test_more_dead_workers_than_are_read_show_no_life(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUE_WORKERS", 2)
    site.do("SADD rq:queues rq:queue:r", "RPUSH rq:queue:r 1", "SADD rq:workers:r a b c")
    site.do("SADD queues s", "LPUSH queue:s job", "SADD processes a b c")
    assert {it["workers"] for it in site.queues().values()} == {None}
    site.queues()
    assert site.stuck() == {"r", "s"}
    site.do(*(f'HSET {it} state idle info {{"queues":["other"]}}' for it in "abc"))
    assert (site.stuck(), site.queues()["r"]["workers"]) == (set(), 3)


def test_the_json_of_all_workers_together_is_bounded(site: Site, monkeypatch) -> None:
    site.do("SADD queues s", "LPUSH queue:s job", "SADD processes a b c")
    site.do(*(f'HSET {it} info {{"queues":["s"]}}' for it in "abc"))
    assert site.queues()["s"]["workers"] == 3
    monkeypatch.setattr(limits, "JOB_PARSED_BYTES", 40)
    assert (site.queues()["s"]["workers"], site.stuck()) == (None, set())


def test_workers_that_cannot_be_read_are_not_taken_for_dead(site: Site) -> None:
    site.do("SADD queues s", "LPUSH queue:s job", "SADD processes p", "HSET p info {}")
    site.tick(5 * SAMPLE)
    queue = site.queues()["s"]
    assert (queue["unattended_s"], queue["stuck_s"], queue["oldest_s"] > 9) == (None, None, True)


def test_a_counter_that_could_not_be_read_is_no_burst_of_failures(site: Site) -> None:
    site.do("SADD queues s", "SADD processes p", "HSET p info {}", "SET stat:failed 5000")
    site.queues()
    site.do("DEL p")
    assert site.queues()["*"]["failed_per_minute"] == 0


def test_a_queue_of_rq_with_jobs_is_found_in_a_registry_of_any_size(site: Site) -> None:
    site.do(f"SADD rq:queues {' '.join(f'rq:queue:{it}' for it in range(3000))}")
    site.do(*(f"RPUSH rq:queue:{it} job" for it in (7, 999, 2999, "unregistered")))
    assert {name for name, it in site.queues().items() if it["waiting"]} == {"7", "999", "2999"}


def test_queues_are_watched_after_a_restore_into_their_database(site: Site) -> None:
    site.do("SADD rq:queues rq:queue:kept", "RPUSH rq:queue:kept a")
    site.queues()
    restorer = site.world.connect(leader_of(site.world))
    for words in (("", "1", 3, "RPUSH", "{db0}asynq:{loaded}:pending", "a"), ("1", "open 1")):
        answer(site.world, restorer, "ERAFT.STORED", encode("ERAFT.REPLAY", fence.KEYS[0], *words))
        queues = site.queues()
    assert {name: it["waiting"] for name, it in queues.items()} == {"kept": 1, "loaded": 1}


def test_a_home_made_queue_without_workers_moves_with_its_database(monkeypatch) -> None:
    monkeypatch.setattr("eraft.node.monitoring.queues.queue_sampler._LEARNS_S", 10.0)
    site = Site(groups=2)
    site.visit("batch")
    site.do("RPUSH batch a b")
    site.queues()
    site.order("MOVE", str(3 - gid_of(site.world)), str(BUCKET_OF[0]), ticks=10 * SAMPLE)
    site.do("RPUSH batch c")
    assert {name: it["waiting"] for name, it in site.queues().items()} == {"batch": 3}


def test_the_age_of_a_backlog_that_drains_outlasts_a_rolling_restart(site: Site) -> None:
    site.do("CONFIG SET watched-queues 0:q=60", f"LPUSH q {jobs(100)}")
    world, began_s = site.world, site.world.now_us / 1e6
    site.tick(15 * SAMPLE)
    for node_id in (1, 2, 3):
        world.crash(node_id)
        site.start(node_id)
        site.tick(2 * SAMPLE)
        site.client = world.connect(node_id)
        site.run("RPOP q", "LPUSH q new", samples=4)
    oldest_s = site.queues()["q"]["oldest_s"]
    assert 0 <= world.now_us / 1e6 - began_s - oldest_s < 15
    site.do("LPUSH q newest", "RPOP q 100")
    assert site.queues()["q"]["oldest_s"] <= 3 * limits.USAGE_SAMPLE_S


def test_a_long_key_of_retries_keeps_its_released_series(site: Site) -> None:
    site.do("SADD queues s", "SADD processes p", "ZADD retry inf a inf b", "ZADD dead 1 a")
    assert site.collections()["retry"]["has_jobs"]
    lengths = {it.labels["queue"]: it.value for it in site.metrics()["eraft_queue_length"]}
    assert lengths == {"queue:s": 0, "retry": 2, "dead": 1}


@pytest.mark.parametrize(
    ("add", "commands"),
    [
        ("ZADD # 1 #1 2 #2", "MULTI,ZADD q 3 c 4 d,ZREM q q1 q2,EXEC"),
        ("ZADD # 1 #1 2 #2", "ZUNIONSTORE q 1 new"),
        ("ZADD # 1 #1 2 #2", "ZRANGESTORE q new 0 -1"),
        ("RPUSH # a b", "SORT new ALPHA STORE q"),
        ("RPUSH # a b", "SET s text,RENAME s q,RENAME new q"),
    ],
)
def test_jobs_that_replace_all_others_at_once_are_new(site: Site, add: str, commands: str) -> None:
    site.do(add.replace("#", "q"), "CONFIG SET watched-queues 0:q=60")
    site.queues()
    site.do(add.replace("#", "new"), *commands.split(","))
    queue = site.queues()["q"]
    assert (queue["waiting"], queue["oldest_s"] <= 6) == (2, True)


def test_each_kind_of_blocking_pop_reveals_its_queue(site: Site) -> None:
    for pop in (
        "BLMPOP 0 2 a b LEFT",
        "BZMPOP 0 1 c MIN",
        "BLMOVE d x LEFT LEFT 0",
        "BZPOPMAX e 0",
    ):
        site.wait(pop)
    assert [*site.queues()] == [*"abcde"]
