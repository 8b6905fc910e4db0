"""The setting `cache-databases`: its caches spare job queues."""

import pytest

from eraft import features
from eraft.node.sizes.sparing_cache import SparingCache
from tests.jobs.payloads import celery
from tests.node.monitoring.site import SAMPLE, Site
from tests.node.relay.fronts import OK, answer, shard_of
from tests.node.sizes.cache_site import OOM, SIZE, VALUE, CacheSite, pages
from tests.sim import world as simulated
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow
REFUSED = b"-MISCONF eraft refuses writes: "


@pytest.fixture
def site(monkeypatch) -> CacheSite:
    return CacheSite(monkeypatch)


# The declaration


@pytest.mark.parametrize(
    ("value", "why"),
    [
        ("1", "DATABASE=SIZE"),
        ("16=1gb", "DATABASE=SIZE"),
        ("db1=1gb", "DATABASE=SIZE"),
        ("1=1tb", "bytes, kb, mb or gb"),
        ("1=15mb", "at least 16mb"),
        ("1=1gb 1=2gb", "database 1 is named twice"),
    ],
)
def test_a_malformed_declaration_is_refused(value, why):
    site = Site()
    command = encoded(b"CONFIG", b"SET", b"cache-databases", value.encode())
    assert why.encode() in answer(site.world, site.client, command)


def test_the_setting_is_shown_in_bytes_and_maxmemory_names_it(site):
    site.declare("3=16MB,1=1k")
    assert site.do("CONFIG GET cache-databases").endswith(b"\r\n1=1000 3=16777216\r\n")
    assert b"database-sizes" in site.ask("CONFIG SET maxmemory 1gb")
    assert b"maxmemory_policy:noeviction" in site.do("INFO memory")


def test_cluster_mode_has_no_caches():
    site = Site("cluster")
    reply = answer(site.world, site.client, "CONFIG SET cache-databases 0=1gb")
    assert b"cluster mode has no databases" in reply


def test_a_cache_waits_for_the_end_of_an_upgrade(monkeypatch):
    monkeypatch.setattr(simulated, "PROTOCOL", features.CACHES - 1)
    site = Site()
    reply = answer(site.world, site.client, "CONFIG SET cache-databases 1=1gb")
    assert b"no cache databases before `eraft upgrade finish`" in reply


def test_a_database_with_a_queue_cannot_be_declared(site):
    site.do("SELECT 2", encoded(b"LPUSH", b"mail", celery()))
    site.tick(3 * SAMPLE)
    assert b"database 2 has a job queue" in site.set_caches(f"1={SIZE} 2=1gb")
    assert site.set_caches(f"1={SIZE} 3=1gb") == OK


# Queues that appear in a cache

QUEUES = {
    "celery": [
        encoded(b"LPUSH", b"mail", celery()),
        *("HSET unacked tag job", "ZADD unacked_index 1 tag", "SET unacked_mutex 1"),
        "SET celery-task-meta-1 result",
    ],
    "rq": ["SADD rq:queues rq:queue:q", "RPUSH rq:queue:q 1", "HSET rq:job:1 origin q"],
    "bullmq": [
        *("HSET app:q:meta version 5", "LPUSH app:q:wait 1", "HSET app:q:1 opts {}"),
        *("SET app:q:id 1", "SET app:q:1:lock token"),
    ],
    "arq": ["SET arq:job:1 job", "ZADD arq:queue 1 1"],
    "stream": ["XADD s 1-1 a b", "XGROUP CREATE s g 0"],
}


@pytest.mark.ci
@pytest.mark.parametrize("library", QUEUES)
def test_the_keys_of_a_queue_are_never_evicted(site, library):
    site.do(*QUEUES[library])
    keys = [it.decode() for it in site.do("KEYS *").split(b"\r\n")[2::2]]
    assert "The cache db1 has a job queue." in site.problems()
    assert site.write(4, f"SET app:page:# {VALUE}") <= 1.25 * SIZE
    assert site.count(*keys) == len(keys)
    assert site.set_caches(f"1={2 * SIZE}") == OK


def test_jobs_outlast_a_turnover_that_is_faster_than_the_search_for_queues(site):
    site.do(*QUEUES["rq"], *QUEUES["arq"])
    site.write(4)
    assert site.count("rq:queue:q", "rq:job:1", "arq:job:1", "arq:queue") == 4


@pytest.mark.ci
def test_collections_that_may_be_an_unknown_queue_stay_and_are_reported(site):
    site.do("ZADD zset 1 job", "XADD stream 1-1 a b", "SADD set a")
    site.do(f"RPUSH list {1500 * 'job' * 60}")
    assert "The cache db1 exceeds its size." in site.problems()
    assert site.ask("SET k v").startswith(OOM)
    assert (site.count("list", "zset", "stream"), site.count("set")) == (3, 0)


def test_a_restore_suspends_the_eviction_until_its_queues_are_found(site, monkeypatch):
    for node in site.world.nodes.values():
        node.authenticator.only = b"default"
    site.do(*QUEUES["bullmq"])
    assert site.write(2) > 2 * SIZE
    for node in site.world.nodes.values():
        node.authenticator.only = b""
    with monkeypatch.context() as patch:
        patch.setattr(SparingCache, "search", lambda *_: None)
        site.write(0.1)
    assert site.size_bytes() > 2 * SIZE
    site.tick(3 * SAMPLE)
    assert site.size_bytes() <= SIZE
    assert site.count("app:q:meta", "app:q:1", "app:q:id") == 3


@pytest.mark.ci
def test_a_backlog_beyond_the_size_of_its_cache_is_not_slowed_down(site):
    site.do(*QUEUES["rq"])
    site.tick(3 * SAMPLE)
    began_s = site.world.nodes[1].turn.now_s
    for n in range(100):
        site.do(f"HSET rq:job:{n} data {10 * VALUE}")
    assert site.size_bytes() > 4 * SIZE
    assert site.world.nodes[1].turn.now_s - began_s < 1
    assert site.ask("SET page v", "HSET page f v").count(OOM) == 2


FIRST_PUSH = "redis.call('HSET', 'bull:new:1', 'opts', 1) redis.call('LPUSH', 'bull:new:wait', 1)"
LIBRARY_WRITES = {
    "huey": (["LPUSH huey.redis.q job"], "HSET huey.results.q id result"),
    "resque": (["SADD resque:queues q", "RPUSH resque:queue:q job"], "RPUSH resque:failed job"),
    "named": (["CONFIG SET watched-queues 1:mine=60"], "RPUSH mine job"),
    "new-queue": ([], encoded(b"EVAL", FIRST_PUSH.encode(), b"0")),
}


@pytest.mark.ci
@pytest.mark.parametrize("library", LIBRARY_WRITES)
def test_a_full_cache_takes_the_writes_of_a_library_and_no_others(site, library):
    queue, write = LIBRARY_WRITES[library]
    site.do(*queue)
    site.tick(3 * SAMPLE)
    site.do(f"RPUSH list {2 * SIZE * 'v'}")
    site.tick(2 * SAMPLE)
    site.do(write)
    assert OOM in site.ask("MULTI", "DEL mine:2", "RPUSH mine:2 post", "EXEC")
    assert OOM in site.ask("RPUSH app:user:17:logs line")


def test_short_disks_refuse_no_push_to_a_home_made_queue(site):
    site.world.connect(site.node_id).send("SELECT 1", *(5 * ["BLPOP mine 0"]))
    site.run("LPUSH mine job", samples=4)
    site.measure(-1)
    assert site.ask("LPUSH mine job", "HSET page f v").startswith(b":1\r\n" + REFUSED)


def test_no_write_waits_for_the_first_search(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0)
    monkeypatch.setattr(SparingCache, "search", lambda *_: None)
    site.declare(f"1={SIZE}")
    assert site.write(2) > 2 * SIZE


@pytest.mark.ci
def test_a_long_run_of_spared_keys_does_not_make_a_cache_refuse(site, monkeypatch):
    monkeypatch.setattr("eraft.node.sizes.victims._ROUND_ROWS", 64)
    site.do(*(f"RPUSH list:{n} e" for n in range(600)))
    site.do(*(f"SET page:{n} {9 * VALUE}" for n in range(21)))
    for _ in range(2 * SAMPLE):
        site.do("SET small v")
        site.tick(1)


def test_a_lock_on_which_clients_block_does_not_let_a_cache_outgrow_its_size(site):
    waiter = site.world.connect(site.node_id)
    waiter.send("SELECT 1", *(5 * ["BLPOP signal 0"]))
    site.run("LPUSH signal 1", samples=5)
    assert shard_of(site.world, 1).sizes.sparing[0].queues.has_any
    assert site.fill(f"HSET page:# data {VALUE[:500]}").startswith(OOM)
    assert site.ask("LPUSH signal 1").startswith(OOM)
    assert site.count(*pages(0, site.written)) == site.written
    assert site.size_bytes() <= 1.25 * SIZE


def test_a_string_is_not_evicted_before_a_search_has_seen_it(site):
    site.do(*(f"RPUSH timeline:{n} {VALUE[:900]}" for n in range(SIZE // 1000)))
    site.tick(2 * SAMPLE)
    site.do(*QUEUES["bullmq"])
    site.write(0.5)
    assert site.count("app:q:id") == 1


def test_the_other_setting_replaces_this_one_for_a_database(site):
    site.do(f"RPUSH list {VALUE}", f"CONFIG SET database-sizes 1={SIZE}:allkeys")
    site.write()
    assert not site.count("list")


def test_a_push_is_not_refused_before_its_cache_is_searched_for_queues(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0)
    site.measure(-1)
    assert site.set_caches("1=1gb") == OK
    site.world.tick(2)
    assert site.ask("LPUSH jobs j", "SET k v").startswith(b":1\r\n" + REFUSED)


def test_a_queue_in_a_cache_is_not_refused_with_it(site):
    site.do(*QUEUES["bullmq"])
    site.tick(3 * SAMPLE)
    site.measure(-1)
    site.do(*QUEUES["bullmq"])
    assert site.ask("SET k v").startswith(REFUSED)
