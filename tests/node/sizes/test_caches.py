"""The policies that evict: a cache keeps its size, and costs no job."""

from random import Random

import pytest

from eraft.shardkv.urgency import Urgency
from tests.node.monitoring.site import SAMPLE
from tests.node.relay.fronts import OK, answer, gid_of, leader_of, move
from tests.node.sizes.cache_site import BUCKET, SIZE, SPARING, VALUE, CacheSite, pages
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow
REFUSED = b"-MISCONF eraft refuses writes: "


@pytest.fixture(params=["allkeys", pytest.param(SPARING, marks=pytest.mark.ci)])
def policy(request) -> str:
    return request.param


@pytest.fixture
def site(monkeypatch, policy) -> CacheSite:
    return CacheSite(monkeypatch, policy=policy)


def test_a_cache_keeps_its_size_and_its_newest_keys_alike_on_all_replicas(site):
    assert site.write(5) <= 1.25 * SIZE
    assert 0.98 * SIZE <= site.size_bytes() <= SIZE
    assert site.count(*pages(site.written - 50, site.written)) == 50
    assert site.count(*pages(0, site.written // 2)) == 0
    site.tick(SAMPLE)
    replicas = [node.replicas[1] for node in site.world.nodes.values()]
    site.world.until(lambda: len({it.applied for it in replicas}) == 1)
    assert len({it.rows.digest for it in replicas}) == 1
    assert {it.sized[BUCKET].used_bytes for it in replicas} == {site.size_bytes()}


def test_other_databases_lose_no_key(site):
    site.do("SELECT 2", *(f"SET {it} {VALUE} EX 9000" for it in pages(0, 400)), "SELECT 1")
    site.write()
    assert site.do("SELECT 2", "DBSIZE") == OK + b":400\r\n"


def test_overwrites_of_a_cache_with_room_evict_nothing(site):
    site.write(0.8)
    site.write(4, f"SET page:0 {VALUE}")
    assert site.do("DBSIZE") == b":160\r\n"


def test_rare_large_values_count_with_their_size(site):
    random = Random(1)
    for _ in range(12):
        site.do(f"SET large:{random.random()} {'v' * (SIZE // 10)}")
        assert site.write(0.1, "SET small:# v") <= 1.25 * SIZE
    assert site.size_bytes() <= SIZE


@pytest.mark.ci
def test_the_pages_of_collections_count_and_are_evicted(site):
    fields = " ".join(f"f{n} {VALUE}" for n in range(5))
    for _ in range(8):
        site.write(0.05, f"HSET hash:# {fields}")
        site.tick(2 * SAMPLE)
    site.tick(2 * SAMPLE)
    assert 0.8 * SIZE <= site.size_bytes() <= SIZE


def test_a_writer_that_outruns_the_eviction_waits_for_it(site, monkeypatch):
    monkeypatch.setattr("eraft.node.sizes.victims._ROUND_ROWS", 16)
    site.write(1)
    assert site.write(2, f"MSET a:# {VALUE} b:# {VALUE}") <= 1.35 * SIZE


@pytest.mark.parametrize(
    "command",
    [
        "COPY source page:#",
        f"SETRANGE page:# {len(VALUE)} v",
        f"EVAL redis.call('SET',KEYS[1],string.rep('v',{len(VALUE)})) 1 page:#",
    ],
    ids=["copy", "setrange", "script"],
)
def test_short_commands_that_add_much_wait_for_the_eviction_too(site, monkeypatch, command):
    site.write(1)
    monkeypatch.setattr("eraft.node.sizes.victims._ROUND_ROWS", 16)
    for first in range(1000, 1400, 20):
        commands = (command.replace("#", str(first + n)) for n in range(20))
        site.do(f"SET source {VALUE}", *commands)
        site.world.tick()
        assert site.size_bytes() <= 1.25 * SIZE


@pytest.mark.parametrize("change", ["failover", "restart", "move", "flush"])
def test_a_cache_keeps_its_size_after_a_change(monkeypatch, policy, change):
    site = CacheSite(monkeypatch, groups=2, policy=policy)
    site.write(2)
    if change == "failover":
        leader = leader_of(site.world, 1)
        site.client = site.world.connect(site.world.others(leader)[0])
        site.world.stop(leader)
    elif change == "restart":
        for node_id in site.world.ids:
            site.world.stop(node_id)
        for node_id in site.world.ids:
            site.start(node_id)
        site.tick(2 * SAMPLE)
        site.client = site.world.connect(1)
    elif change == "move":
        move(site.world, 1)
    else:
        site.do("FLUSHDB")
    site.world.until(lambda: site.world.ready(gid_of(site.world, 1)))
    site.do("SELECT 1")
    assert site.write(2) <= 1.25 * SIZE
    assert 0.9 * SIZE <= site.size_bytes() <= SIZE


def test_a_declaration_shrinks_a_database_and_its_end_stops_the_eviction(monkeypatch, policy):
    site = CacheSite(monkeypatch, size_bytes=0, policy=policy)
    assert site.write(2) > 2 * SIZE
    site.declare(f"1={SIZE}")
    site.tick(3)
    assert 0.98 * SIZE <= site.size_bytes() <= SIZE
    assert site.set_caches("") == OK
    assert site.write(1) > 1.9 * SIZE


def test_a_leader_with_outdated_settings_evicts_nothing(site):
    site.world.nodes[leader_of(site.world, 1)].authenticator._is_behind = lambda: True
    site.tick(SAMPLE)
    why = b"finds too few keys to evict" if site.policy == SPARING else b"evictions lag behind"
    assert why in site.fill()
    assert site.do("DBSIZE") == b":%d\r\n" % site.written


def test_a_live_import_decides_alone_which_keys_there_are(site):
    site.begin_import()
    assert site.write(2) > 2 * SIZE
    site.do("DEL __eraft_replay__")
    site.tick(3)
    assert site.size_bytes() <= SIZE


def test_evictions_are_counted_published_and_abort_a_watch(site):
    subscriber, watcher = (site.world.connect(site.node_id) for _ in range(2))
    site.do("CONFIG SET notify-keyspace-events Ee", "SET first v")
    subscriber.send("SUBSCRIBE __keyevent@1__:evicted")
    answer(site.world, watcher, "SELECT 1", "WATCH first")
    site.write()
    site.tick(SAMPLE)
    evicted = site.written + 1 - int(site.do("DBSIZE")[1:])
    assert subscriber.received.count(b"$7\r\nmessage") == evicted > 0
    assert b"evicted_keys:%d\r\n" % evicted in site.do("INFO stats")
    assert b"expired_keys:0\r\n" in site.do("INFO stats")
    assert answer(site.world, watcher, "MULTI", "SET a b", "EXEC").endswith(b"*-1\r\n")


def test_the_console_and_the_metrics_know_a_cache(site):
    site.write()
    site.tick(2 * SAMPLE)
    (database,) = site.page()["databases"]
    cache = {"declared_bytes": SIZE, "allowed_bytes": SIZE, "has_queue": False}
    assert (database["size_bytes"], database["cache"]) == (site.size_bytes(), cache)
    (sample,) = site.metrics()["eraft_cache_size_bytes"]
    assert (sample.labels, sample.value) == ({"db": "1"}, site.size_bytes())
    assert not site.problems()


# Disks that fill


@pytest.mark.ci
def test_caches_are_no_larger_than_the_room_on_the_fullest_disk(site):
    site.declare("1=100gb 2=100gb")
    site.write(2)
    site.measure(SIZE, site.node_id)
    assert 0.45 * SIZE <= site.size_bytes() <= SIZE / 2
    assert "The cache db1 is held to 0 MiB." in site.problems()
    site.measure(1 << 40)
    assert site.write(1) > 1.4 * SIZE


WRITES = {
    "command": ["SET k v"],
    "collection": ["HSET h f v"],
    "transaction": ["MULTI", "SET k v", "DEL other", "EXEC"],
    "script": [encoded(b"EVAL", b"redis.call('SET', 'k', 'v')", b"0")],
}


@pytest.mark.parametrize("write", WRITES)
def test_short_disks_refuse_a_cache_long_before_a_job(site, write):
    site.measure(-1)
    assert b"the room is for jobs" in site.ask(*WRITES[write])
    assert site.ask("EXISTS k h", "DEL k") == b":0\r\n:0\r\n"
    site.do("SELECT 0", "LPUSH jobs j", *WRITES[write], "SELECT 1")
    site.measure(1 << 40)
    site.do(*WRITES[write])


def test_one_short_follower_refuses_no_write_to_a_cache(site):
    site.measure(-1, site.node_id)
    site.do("SET k v", f"HSET paged a {VALUE} b {VALUE} c {VALUE}")
    site.tick(2 * SAMPLE)
    site.write(0.5)
    site.tick(SAMPLE)
    assert site.do("DBSIZE") == b":0\r\n"
    site.measure(-1, *site.world.others(leader_of(site.world, 1)))
    assert site.ask("SET k v").startswith(REFUSED)


def test_a_full_disk_names_the_largest_database_and_its_declaration_makes_room(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0, policy="allkeys")
    site.write(1)
    site.do("SELECT 2", "SET a b", "SELECT 1")
    site.tick(3 * SAMPLE)
    budget = site.world.nodes[1].disk_space.budget
    site.measure(budget.mark_bytes(Urgency.EXCHANGE) - budget.move_mark_bytes - 1)
    advice = "is db1, with about 1 MiB. If it is a cache, add 1=SIZE:allkeys to the setting"
    assert advice in site.problems()
    site.declare("1=1gb")
    site.tick(3)
    assert site.do("DBSIZE") == b":0\r\n"
