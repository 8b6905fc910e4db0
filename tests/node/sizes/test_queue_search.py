"""A cache finds its job queues itself, also those that the samples of `eraft queues` miss."""

import pytest

from eraft import limits
from eraft.jobs import libraries
from eraft.jobs.declaration import QueueId
from eraft.node.sizes.queue_search import QueueSearch
from eraft.tools.cluster_client.admin import encode
from tests.jobs.payloads import celery
from tests.node.monitoring.site import SAMPLE
from tests.node.relay.fronts import move, shard_of
from tests.node.sizes.cache_site import SIZE, VALUE, CacheSite

pytestmark = pytest.mark.ci
JOB = "bull:mail:1", "bull:mail:id"
MAIL = QueueId("bullmq", b"bull:", b"mail")


def bullmq(name: str = "mail") -> list[str]:
    base = f"bull:{name}"
    revealing = f"LPUSH {base}:wait 1", f"XADD {base}:events * event added"
    return [*revealing, f"HSET {base}:meta version 5", f"HSET {base}:1 opts 1", f"SET {base}:id 1"]


@pytest.fixture
def site(monkeypatch) -> CacheSite:
    """A cluster whose samples find no queue."""
    monkeypatch.setattr(limits, "KEYS_EXAMINED", 0)
    return CacheSite(monkeypatch, groups=2)


def restart(site: CacheSite, database: int = 1) -> None:
    for node_id in site.world.ids:
        site.world.stop(node_id)
    for node_id in site.world.ids:
        site.start(node_id)
    site.client = site.world.connect(1)
    site.world.until(lambda: site.world.ready(1))
    site.do(f"SELECT {database}")


def turn_over(site: CacheSite) -> None:
    """Write pages, before and after a search, until the cache has evicted its oldest ones."""
    first = f"page:{site.written}"
    for _ in range(3):
        site.write(1)
        site.tick(SAMPLE)
    assert not site.count(first)


def test_the_queues_of_another_database_hide_no_job_after_a_restart(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0)
    site.declare(f"2={SIZE}")  # its keys load after those of database 0
    site.do("SELECT 0", *(it for n in range(100) for it in bullmq(f"other{n}")))
    site.do("SELECT 2", *bullmq())
    site.tick(3 * SAMPLE)
    restart(site, 2)
    turn_over(site)
    assert site.count(*JOB) == 2


@pytest.mark.parametrize("change", ["restart", "move"])
def test_a_job_stays_after_a_change(site, change):
    site.do(*bullmq())
    site.tick(2 * SAMPLE)
    restart(site) if change == "restart" else move(site.world, 1)
    turn_over(site)
    assert site.count(*JOB) == 2


def test_a_queue_from_before_the_declaration_is_found_by_a_scan(site, monkeypatch):
    site.declare("")
    site.do(*bullmq())
    site.write(1)
    site.tick(2 * SAMPLE)
    monkeypatch.setattr(limits, "KEYS_MATCHED", 4)
    site.declare(f"1={SIZE}")
    turn_over(site)
    assert site.count(*JOB) == 2


@pytest.mark.parametrize("key", ["wait", "paused", "active"])
def test_false_matches_hide_no_job_of_bull(site, monkeypatch, key):
    monkeypatch.setattr(limits, "KEYS_MATCHED", 4)
    site.do(*(f"LPUSH other{n}:{key} 1" for n in range(20)))
    site.do(f"LPUSH bull:mail:{key} 1", "HSET bull:mail:1 opts 1")
    turn_over(site)
    assert site.count("bull:mail:1")


def test_a_queue_whose_keys_are_imported_one_by_one_is_examined_at_the_end(site):
    site.begin_import()
    for command in bullmq():
        site.do(command)
        site.tick(2 * SAMPLE)
    site.do("DEL __eraft_replay__")
    turn_over(site)
    assert site.count(*JOB) == 2


def test_a_cache_with_too_many_queues_spares_all_strings(site, monkeypatch):
    monkeypatch.setattr(limits, "CACHE_QUEUES", 2)
    site.do(*(it for name in "abcd" for it in bullmq(name)))
    site.tick(2 * SAMPLE)
    site.write(2)
    assert site.count("page:0", *(f"bull:{it}:id" for it in "abcd")) == 5


def test_a_queue_is_forgotten_only_once_it_is_gone(site, monkeypatch):
    monkeypatch.setattr(limits, "QUEUE_KEPT_S", 2 * limits.USAGE_SAMPLE_S)
    site.do(*bullmq())
    site.tick(6 * SAMPLE)
    turn_over(site)
    assert site.count(*JOB) == 2
    site.do("FLUSHDB", "HSET hash f v")
    site.tick(6 * SAMPLE)
    turn_over(site)
    assert not site.count("hash")


def test_hashes_are_evicted_while_a_busy_queue_keeps_them_unwritten(monkeypatch):
    site = CacheSite(monkeypatch)
    for n in range(64):
        site.do("SELECT 0", "RPUSH q" + f" {VALUE}" * 100, "LPOP q 100", "SELECT 1")
        site.do(*(f"HSET h{n}:{it} data {VALUE[:500]}" for it in range(10)))
        site.tick(5)
        assert site.size_bytes() <= 1.25 * SIZE
    assert shard_of(site.world, 1).rows.shadows.room_bytes


def test_an_import_that_overfills_the_cache_is_searched_before_any_eviction(site):
    site.begin_import(*bullmq())
    site.write(2, f"SET page:# {VALUE}")
    site.do("DEL __eraft_replay__")
    turn_over(site)
    assert site.count(*JOB) == 2


def test_false_matches_that_pile_up_during_an_import_hide_no_job(site, monkeypatch):
    monkeypatch.setattr(limits, "KEYS_MATCHED", 2)
    site.begin_import("LPUSH other:wait 1", "LPUSH other:active 1")
    site.tick(2 * SAMPLE)
    site.do(*bullmq())
    site.tick(2 * SAMPLE)
    site.do("DEL __eraft_replay__")
    turn_over(site)
    assert site.count(*JOB) == 2


def search(site: CacheSite, queues: QueueSearch, *found: QueueId) -> None:
    """Run a search in which each match reveals the same queues."""
    queues.check_whole()
    for _ in queues.search(lambda _: [*found], shard_of(site.world, 1).applied):
        site.tick(1)


def test_a_search_that_an_import_interrupts_clears_no_key(site):
    site.begin_import(*bullmq())
    queues = QueueSearch(shard_of(site.world, 1), 1)
    search(site, queues, MAIL)
    assert not queues.are_known


def test_a_queue_stays_through_the_first_period_that_misses_it(site, monkeypatch):
    monkeypatch.setattr(limits, "QUEUE_KEPT_S", 0)
    site.do(*bullmq())
    queues = QueueSearch(shard_of(site.world, 1), 1)
    search(site, queues, MAIL)
    search(site, queues)
    queues.note_sampled([])
    assert queues.has_any


def unsearched(site: CacheSite) -> QueueSearch:
    """Make the cache forget its searches, and return the new state."""
    shard = shard_of(site.world, 1)
    (cache,) = shard.sizes.sparing
    cache.queues = QueueSearch(shard, 1)
    cache.queues.check_whole()
    shard.rows.matched_in_caches = [cache.queues.matched]
    return cache.queues


def test_a_job_that_moves_behind_the_scan_is_found(site):
    site.write(0.5)
    queues = unsearched(site)
    steps = queues.search(lambda _: [MAIL], 0)
    next(steps)
    site.do("LPUSH bull:mail:active 1")
    for _ in steps:
        site.tick(1)
    assert queues.has_any


def test_a_sampled_queue_is_forgotten_once_the_samples_drop_it(site):
    queues = QueueSearch(shard_of(site.world, 1), 1)
    queues.note_sampled([MAIL])
    assert queues.has_any
    queues.note_sampled([])
    assert not queues.has_any


@pytest.mark.parametrize("key", [b"bull:mail:wait", b"bull:mail:id"])
def test_a_job_that_has_moved_on_since_its_match_still_reveals_its_queue(site, monkeypatch, key):
    queues_of = libraries.queues_of
    monkeypatch.setattr(libraries, "queues_of", lambda read, _: queues_of(read, key))
    site.do("SET bull:mail:id 1", "LPUSH bull:mail:paused 1", "HSET bull:mail:1 opts 1")
    site.tick(2 * SAMPLE)
    turn_over(site)
    assert site.count(*JOB) == 2


@pytest.mark.parametrize("state", ["delayed", "failed", "completed"])
def test_an_idle_queue_of_bull_keeps_its_jobs_after_a_restart(site, state):
    site.do("SET bull:mail:id 1", f"ZADD bull:mail:{state} 1 1", "HSET bull:mail:1 opts 1")
    site.tick(2 * SAMPLE)
    restart(site)
    turn_over(site)
    assert site.count(*JOB) == 2


def test_a_scan_for_dropped_matches_examines_only_new_keys(site, monkeypatch):
    monkeypatch.setattr(limits, "KEYS_MATCHED", 4)
    site.do(*(f"LPUSH old{n}:active 1" for n in range(20)))
    site.tick(4 * SAMPLE)
    examined, new = set(), {f"new{n}:active" for n in range(20)}
    monkeypatch.setattr(libraries, "queues_of", lambda _, key: examined.add(key.decode()) or [])
    site.do(*(f"LPUSH {it} 1" for it in sorted(new)))
    site.tick(2 * SAMPLE)
    assert examined == new


@pytest.mark.parametrize("remnant", ["DEL bull:mail:0", "HSET bull:mail:0 processedOn 1"])
def test_the_id_of_a_deleted_job_hides_no_job_behind_it(site, remnant):
    site.do("SET bull:mail:id 1", "RPUSH bull:mail:active 0 1", "HSET bull:mail:1 opts 1", remnant)
    site.tick(2 * SAMPLE)
    turn_over(site)
    assert site.count(*JOB) == 2


def test_records_with_a_counter_are_no_queue(site):
    site.do("SET app:user:id 1", "RPUSH app:user:active 1", "HSET app:user:1 name Ada")
    site.tick(2 * SAMPLE)
    turn_over(site)
    assert not site.count("app:user:1")


@pytest.mark.parametrize("false_matches", [3, 4])
def test_a_scan_that_drops_matches_finds_bull_by_its_counter(site, monkeypatch, false_matches):
    site.do("SET bull:mail:id 1")
    site.write(0.5)
    monkeypatch.setattr(limits, "KEYS_MATCHED", 4)
    queues = unsearched(site)
    steps = queues.search(lambda key: [MAIL] if key == b"bull:mail:id" else [], 0)
    next(steps)
    site.do(*(f"LPUSH other{n}:paused 1" for n in range(false_matches)))
    for _ in steps:
        site.tick(1)
    assert queues.examined_index == 0
    assert queues.has_any == (false_matches == 4)


def test_dead_jobs_and_the_hashes_of_eraft_stay_in_a_cache_without_a_queue(site):
    hashes = "eraft:reasons:mail", "eraft:notes", "eraft:returns"
    site.do(encode("LPUSH", "eraft:dead:mail", celery()))  # it looks like a queue with a prefix
    site.do(*(f"HSET {it} f v" for it in (*hashes, "eraft:other")))
    site.tick(2 * SAMPLE)
    turn_over(site)
    assert (site.count("eraft:dead:mail", *hashes), site.count("eraft:other")) == (4, 0)
