"""Operators see the sizes of databases, their refusals, and queues that a policy can evict."""

import orjson
import pytest

from eraft import limits
from eraft.cli.status import usage_status
from eraft.diagnosis import size_problems, usage_problems
from eraft.diagnosis.usage_records import CacheUsage
from eraft.node.monitoring import node_reports
from eraft.node.monitoring.usage import view
from eraft.tools.cluster_client.status_report import NO_USAGE
from tests.jobs.payloads import celery
from tests.node.monitoring.site import SAMPLE
from tests.node.relay.fronts import OK, leader_of
from tests.node.sizes.cache_site import OOM, SIZE, VALUE, CacheSite
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow
PUSH = f"LPUSH jobs {VALUE}"
HAS_QUEUE = "The cache db1 has a job queue"


def headline(site: CacheSite) -> str:
    site.tick(3 * SAMPLE)
    return site.page()["headline"]


def metric(site: CacheSite, name: str) -> float:
    (sample,) = site.metrics()[f"eraft_database_{name}"]
    assert sample.labels == {"db": "1", "policy": site.policy}
    return sample.value


def test_a_quota_is_reported_as_it_fills_and_until_it_is_raised(monkeypatch):
    site = CacheSite(monkeypatch, policy="noeviction")
    site.write(0.7)
    assert headline(site) == "Everything is served"
    site.write(0.15)
    assert headline(site) == "Database 1 is nearly full"
    assert metric(site, "used_bytes") == site.size_bytes()
    assert (metric(site, "limit_bytes"), metric(site, "refusing")) == (SIZE, 0)
    site.fill(PUSH)
    assert headline(site) == "Database 1 refuses new jobs"
    assert (metric(site, "refused_writes"), metric(site, "refusing_workers")) == (1, 0)
    site.fill(f"HSET unacked # {VALUE}")
    assert headline(site) == "Database 1 refuses the writes of workers too"
    assert (metric(site, "refusing"), metric(site, "refusing_workers")) == (1, 1)
    table = "\n".join(usage_status.describe(site.page()))
    assert "quota of 200 KiB, noeviction, FULL" in table
    site.declare(f"1={4 * SIZE}")
    assert headline(site) == "Everything is served"
    (database,) = site.admin("STATUS", "USAGE")["databases"]
    assert (database["size_bytes"], database["cache"]) == (site.size_bytes(), None)
    assert database["limit"] == {
        "policy": "noeviction",
        "declared_bytes": 4 * SIZE,
        "allowed_bytes": 4 * SIZE,
        "refuses": False,
        "refuses_workers": False,
        "overrides_cache_databases": False,
    }


def test_a_refusal_between_two_samples_is_shown_for_a_while(monkeypatch):
    monkeypatch.setattr(limits, "REFUSAL_SHOWN_S", 5 * limits.USAGE_SAMPLE_S)
    site = CacheSite(monkeypatch, policy="noeviction")
    assert site.ask(encoded(b"LPUSH", b"jobs", b"j" * 2 * SIZE)).startswith(OOM)
    assert headline(site) == "Database 1 refuses new jobs"
    assert headline(site) == "Everything is served"


def test_a_cache_that_refuses_writes_is_reported_with_the_cause(monkeypatch):
    site = CacheSite(monkeypatch, policy="volatile")
    site.write(2)
    assert headline(site) == "Everything is served"
    site.fill()
    assert headline(site) == "The cache db1 refuses writes"
    assert "no key with a TTL" in site.page()["problems"][0]["why"]
    site.do("FLUSHDB")
    site.declare(f"1={2 * SIZE}")
    site.measure(-1)
    assert "Add disk space: see docs/runbooks/disk-short.md." in site.problems()


QUEUES = {
    "celery": [encoded(b"LPUSH", b"mail", celery())],
    "arq": ["SET arq:job:1 job", "ZADD arq:queue 1 1"],
    "laravel": ["RPUSH queues:mail job", "RPUSH queues:mail:notify 1"],
    "idle rq": ["SADD rq:queues rq:queue:mail"],
    "idle stream": ["XGROUP CREATE events readers $ MKSTREAM"],
}


@pytest.mark.parametrize("queue", QUEUES)
def test_a_queue_raises_the_warning_and_the_refusal_until_its_keys_are_gone(monkeypatch, queue):
    site = CacheSite(monkeypatch, policy="allkeys")
    site.do(*QUEUES[queue])
    site.tick(SAMPLE)
    assert headline(site) == HAS_QUEUE
    assert [it.value for it in site.metrics()["eraft_cache_has_queue"]] == [1]
    assert b"has a job queue" in site.configure("database-sizes", "1=1gb:volatile")
    site.do("FLUSHDB", "SET page v")
    assert headline(site) == "Everything is served"
    assert site.configure("database-sizes", "1=1gb:volatile") == OK


def test_an_emptied_queue_counts_while_its_registry_has_it(monkeypatch):
    site = CacheSite(monkeypatch, policy="allkeys")
    site.do("SADD rq:queues rq:queue:mail")
    site.tick(2 * SAMPLE)
    site.do("RPUSH rq:queue:mail 1")
    site.tick(2 * SAMPLE)
    site.do("LPOP rq:queue:mail")
    assert headline(site) == HAS_QUEUE


def test_a_named_queue_counts_without_any_key(monkeypatch):
    site = CacheSite(monkeypatch, policy="allkeys")
    assert site.configure("watched-queues", "1:mail=60") == OK
    assert headline(site) == HAS_QUEUE


@pytest.mark.parametrize(
    ("key", "counts"), [("blocked-jobs", True), ("lock-signal:report", False)], ids=["list", "lock"]
)
def test_blocked_clients_make_a_queue_of_a_list_but_not_of_a_lock(monkeypatch, key, counts):
    site = CacheSite(monkeypatch, size_bytes=0, policy="allkeys")
    for _ in range(4):
        site.world.connect(site.node_id).send("SELECT 1", f"BLPOP {key} 0")
    for _ in range(3):
        site.tick(2 * SAMPLE)
        site.do("MULTI", f"LPUSH {key} 1", f"PEXPIRE {key} 1000", "EXEC")
    site.tick(3 * SAMPLE)
    assert (site.set_caches("1=1gb") != OK) is counts
    site.do(f"LPUSH {key} 1")
    site.tick(3 * SAMPLE)
    assert site.set_caches("") == OK
    assert b"has a job queue" in site.configure("cache-databases", "1=1gb")
    assert site.set_caches("1=1gb") == OK


def test_the_advised_value_keeps_all_sizes_and_ends_the_notes(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0)
    site.configure("cache-databases", "1=2gb 2=20000000 3=1gb")
    site.configure("database-sizes", "0=48mb 3=1gb:volatile")
    assert headline(site) == "Everything is served"
    both, advice = size_problems.of_old_setting(site.page()["databases"])
    assert both.what.startswith("Database 3 is in both")
    assert "With Symfony, or with Laravel's tags, choose `volatile`" in advice.why
    value = "0=48mb:noeviction 1=2gb:allkeys 2=20000000:allkeys 3=1gb:volatile"
    assert advice.command == f'CONFIG SET database-sizes "{value}" cache-databases ""'
    words = b"database-sizes", value.encode(), b"cache-databases", b""
    site.do(encoded(b"CONFIG", b"SET", *words))
    site.tick(SAMPLE)
    assert not [*size_problems.of_old_setting(site.page()["databases"])]


def test_released_nodes_send_and_get_caches_as_arrays_of_five_fields(monkeypatch):
    site = CacheSite(monkeypatch)
    site.tick(SAMPLE)
    sent = site.watches[site.node_id].reports[leader_of(site.world, 1)].caches
    assert orjson.loads(orjson.dumps(sent, default=list)) == [[1, 0, SIZE, SIZE, False]]
    report = node_reports.decode({"caches": [[1, 5, SIZE, 9, False]]}, "report")
    (database,) = view.of_limits("", f"1={SIZE}", report.caches, report.sized)
    assert (database["limit"]["allowed_bytes"], database["limit"]["refuses"]) == (9, False)


def test_the_usage_of_a_released_node_has_its_problems_and_no_advice():
    usage = NO_USAGE | view.of_cluster({}, {}, None, 0, [CacheUsage(1, 5, 9, 9, True)])
    del usage["databases"][0]["limit"]
    ((problem, _),) = usage_problems.find(usage, standalone=True)
    assert "evicts only strings" in problem.why
    assert not [*size_problems.of_old_setting(usage["databases"])]
