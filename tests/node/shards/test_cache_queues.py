"""A cache finds its job queues itself, also those that the samples of `eraft queues` miss."""

import pytest

from eraft import limits
from tests.node.monitoring.site import SAMPLE
from tests.node.relay.fronts import move, shard_of
from tests.node.shards.cache_site import SIZE, VALUE, CacheSite

pytestmark = pytest.mark.ci
JOB = "bull:mail:1", "bull:mail:id"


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
    site.do("SET __eraft_replay__ 1")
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
