"""The policies of `database-sizes` go by Redis's rule: neither the type nor the name counts."""

import pytest

from eraft import features, limits
from eraft.shardkv.eviction import DISCARD
from tests.jobs.payloads import celery
from tests.node.clients.steering import transfer
from tests.node.monitoring.site import SAMPLE, Site
from tests.node.relay.fronts import OK, answer, move, shard_of
from tests.node.sizes.cache_site import BUCKET, OOM, SIZE, VALUE, CacheSite, pages
from tests.sim import world as simulated
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow
OF_EACH_TYPE = {
    "string": "SET # v",
    "hash": "HSET # f v",
    "set": "SADD # m",
    "list": "RPUSH # e",
    "zset": "ZADD # 1 m",
    "stream": "XADD # 1-1 f v",
    "arq:job:1": "SET # job",
    "eraft:notes": "HSET # f v",
}


def write_each_type(site: CacheSite, suffix: str = "") -> list[str]:
    site.do(*(it.replace("#", key + suffix) for key, it in OF_EACH_TYPE.items()))
    return [key + suffix for key in OF_EACH_TYPE]


def test_allkeys_evicts_keys_of_any_type_and_name(monkeypatch):
    site = CacheSite(monkeypatch, policy="allkeys")
    keys = write_each_type(site)
    site.write()
    assert site.count(*keys) == 0


def test_volatile_evicts_keys_of_any_type_but_only_with_a_ttl(monkeypatch):
    site = CacheSite(monkeypatch, policy="volatile")
    lasting, expiring = write_each_type(site), write_each_type(site, ":ttl")
    site.do(*(f"EXPIRE {it} 9000" for it in expiring), "HEXPIRE hash 9000 FIELDS 1 f")
    assert site.write() <= 1.25 * SIZE
    assert (site.count(*lasting), site.count(*expiring)) == (len(lasting), 0)


@pytest.mark.parametrize("key", ["string", "hash", "paged"])
def test_a_victim_stays_if_it_loses_its_ttl_before_its_eviction(monkeypatch, key):
    site = CacheSite(monkeypatch, policy="volatile")
    site.do("SET string v", "HSET hash f v", f"RPUSH paged {' '.join(10 * [VALUE])}")
    site.do(f"EXPIRE {key} 9000")
    shard = shard_of(site.world, 1)
    (victim,) = shard.sized[BUCKET]._victims.take(SIZE, shard.sized[BUCKET]._may_evict)
    site.do(f"PERSIST {key}")
    with site.world.acting(shard.host.node_id):
        shard.proposing._add([[DISCARD, b"{db1}" + key.encode(), b"%d" % victim.version]])
    site.tick(2)
    assert site.count(key) == 1


def test_volatile_refuses_writes_at_once_when_no_key_has_a_ttl(monkeypatch):
    site = CacheSite(monkeypatch, policy="volatile")
    site.write(0.5)
    error = site.fill()
    assert error.startswith(OOM)
    assert b"no key with a TTL is left to evict" in error
    assert SIZE < site.size_bytes() <= 1.15 * SIZE
    assert site.count(*pages(0, 100)) == 0
    began_s = site.world.nodes[1].turn.now_s
    refused = site.ask("SET k v EX 9", "INCR n", "MULTI", "HSET h f v", "EXEC", "EXISTS k n h")
    assert (refused.count(OOM), refused[-4:]) == (3, b":0\r\n")
    assert site.world.nodes[1].turn.now_s == began_s


@pytest.mark.parametrize("cure", ["FLUSHDB", "DEL #", "EXPIRE", "SIZE"])
def test_each_cure_that_the_error_names_works_at_once(monkeypatch, cure):
    site = CacheSite(monkeypatch, policy="volatile")
    site.fill()
    keys = [f"kept:{n}" for n in range(40)]
    if cure == "EXPIRE":
        site.do(*(f"EXPIRE {it} 9000" for it in keys))
    elif cure == "SIZE":
        assert site.set_caches(f"1={2 * SIZE}") == OK
    else:
        site.do(cure.replace("#", " ".join(keys)))
    assert site.ask("SET k v") == OK


def test_a_write_is_refused_and_does_not_time_out_while_evictions_lag(monkeypatch):
    site = CacheSite(monkeypatch, policy="allkeys")
    with monkeypatch.context() as patch:
        patch.setattr("eraft.node.sizes.victims._ROUND_PAUSES", 0)  # rounds find nothing
        assert b"its evictions lag behind" in site.fill()
        assert site.size_bytes() <= 1.25 * SIZE
        assert site.ask("DEL absent", "SELECT 2", "SET k v", "SELECT 1") == b":0\r\n" + 3 * OK
    site.tick(3)
    assert site.write(1) <= 1.25 * SIZE


def test_a_write_that_waits_for_evictions_follows_its_database_to_another_group(monkeypatch):
    site = CacheSite(monkeypatch, groups=2, policy="allkeys")
    transfer(site.world, 2, site.world.leader(1))
    monkeypatch.setattr(limits, "EVICTION_WAIT_S", 1000)
    old = shard_of(site.world, 1)
    monkeypatch.setattr(old.sized[BUCKET], "_has_candidates", lambda: False)
    monkeypatch.setattr(old.sized[BUCKET], "_is_exhausted", lambda: False)
    site.client.send(*(f"SET page:{n} {VALUE}" for n in range(300)))
    site.tick(5)
    assert 0 < site.client.received.count(OK) < 300
    move(site.world, 1)
    assert site.ask() == 300 * OK


def test_each_cache_gets_its_rounds(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0, policy="allkeys")
    site.declare(f"1={SIZE} 2={SIZE} 3={SIZE}")
    for n in range(40):
        site.do(*(it for db in "231" for it in (f"SELECT {db}", f"SET {n} {10 * VALUE}")))
    site.tick(3)
    assert all(0.9 * SIZE < it.used_bytes <= SIZE for it in shard_of(site.world, 1).sized.values())


@pytest.mark.parametrize("policy", ["allkeys", "noeviction"])
def test_deep_pipelines_at_all_nodes_exceed_the_size_by_a_quarter_at_most(monkeypatch, policy):
    site = CacheSite(monkeypatch, policy=policy)
    clients = [site.world.connect(it) for it in site.world.ids]
    for client in clients:
        members = " ".join(f"{n} member{n}{VALUE[:40]}" for n in range(30))
        writes = (f"ZADD {client.node_id}:{n} {members}" for n in range(150))
        client.send("SELECT 1", *writes, "ECHO end")
    sizes = []
    while not all(it.received.endswith(b"end\r\n") for it in clients):
        site.world.step()
        sizes.append(site.size_bytes())
        if len(sizes) % 20 == 0:
            site.world.tick()
    assert SIZE < max(sizes) <= 1.25 * SIZE
    errors = {it[:4] for c in clients for it in c.received.split(b"\r\n") if it[:1] == b"-"}
    assert errors == (set() if policy == "allkeys" else {b"-OOM"})


# The setting


@pytest.mark.parametrize(
    ("value", "why"),
    [
        ("1", "DATABASE=SIZE:POLICY"),
        ("16=1gb:allkeys", "DATABASE=SIZE:POLICY"),
        ("1=allkeys", "bytes, kb, mb or gb"),
        ("1=15mb:allkeys", "at least 16mb"),
        ("1=1gb:", "allkeys, volatile or noeviction"),
        ("1=1gb:allkeys-lfu", "allkeys, volatile or noeviction"),
        ("1=1gb:cache-databases", "allkeys, volatile or noeviction"),
        ("1=1gb 1=2gb:volatile", "database 1 is named twice"),
    ],
)
def test_a_malformed_size_is_refused(value, why):
    site = Site()
    command = encoded(b"CONFIG", b"SET", b"database-sizes", value.encode())
    assert why.encode() in answer(site.world, site.client, command)


def test_the_setting_takes_the_names_of_redis_and_no_policy_evicts_nothing():
    site = Site()
    site.do("CONFIG SET database-sizes 3=16MB:Volatile-LRU,1=1gb,2=17000000:allkeys")
    shown = b"1=1073741824:noeviction 2=17000000:allkeys 3=16777216:volatile"
    assert site.do("CONFIG GET database-sizes").endswith(b"\r\n%b\r\n" % shown)


def test_cluster_mode_has_no_sizes():
    site = Site("cluster")
    reply = answer(site.world, site.client, "CONFIG SET database-sizes 0=1gb")
    assert b"cluster mode has no databases" in reply


def test_sizes_wait_for_the_end_of_an_upgrade(monkeypatch):
    monkeypatch.setattr(simulated, "PROTOCOL", features.DATABASE_SIZES - 1)
    site = Site()
    reply = answer(site.world, site.client, "CONFIG SET database-sizes 1=1gb")
    assert b"no database sizes before `eraft upgrade finish`" in reply


def test_a_database_with_a_queue_can_have_only_a_quota():
    site = Site()
    site.do(encoded(b"LPUSH", b"mail", celery()), "CONFIG SET database-sizes 0=1gb:noeviction")
    site.tick(3 * SAMPLE)
    for policy in ("allkeys", "volatile"):
        reply = answer(site.world, site.client, f"CONFIG SET database-sizes 0=1gb:{policy}")
        assert b"database 0 has a job queue" in reply


def test_a_queue_counts_as_soon_as_it_is_named():
    site = Site()
    site.do("CONFIG SET watched-queues 8:jobs=60")
    reply = answer(site.world, site.client, "CONFIG SET database-sizes 8=1gb:allkeys")
    assert b"database 8 has a job queue" in reply


# What clients are told


def memory_of(site: CacheSite, database: int) -> tuple[str, ...]:
    """Return the size and the policy by INFO, after checking that CONFIG GET agrees."""
    text = site.do(f"SELECT {database}", "INFO memory").decode()
    info = dict(it.split(":") for it in text.split() if ":" in it)
    for name in ("maxmemory", "maxmemory-policy"):
        assert site.do(f"CONFIG GET {name}").split()[-1] == info[name.replace("-", "_")].encode()
    return info["maxmemory"], info["maxmemory_policy"], info["used_memory"]


def test_each_connection_is_told_the_size_and_the_policy_of_its_database(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0)
    site.configure("database-sizes", "1=1gb:allkeys 2=2gb:volatile 3=3gb")
    site.configure("cache-databases", "4=1gb")
    site.write(0.5)
    site.tick(SAMPLE + 5)
    assert memory_of(site, 1) == (str(2**30), "allkeys-lru", str(site.size_bytes()))
    assert memory_of(site, 2) == (str(2 * 2**30), "volatile-lru", "0")
    assert memory_of(site, 3)[:2] == (str(3 * 2**30), "noeviction")
    assert memory_of(site, 4)[:2] == memory_of(site, 0)[:2] == ("0", "noeviction")


def test_the_answer_for_one_database_is_not_reused_for_another(monkeypatch):
    site = CacheSite(monkeypatch, policy="allkeys")
    replies = site.do("INFO memory", "SELECT 0", "INFO memory")
    assert (replies.count(b":allkeys-lru"), replies.count(b":noeviction")) == (1, 1)


def test_config_set_accepts_only_the_policy_that_the_database_has(monkeypatch):
    site = CacheSite(monkeypatch, policy="allkeys")
    assert site.ask(f"CONFIG SET maxmemory-policy allkeys-lru maxmemory {SIZE}") == OK
    assert b"database-sizes" in site.ask("CONFIG SET maxmemory-policy noeviction")
    assert memory_of(site, 0)[:2] == ("0", "noeviction")
