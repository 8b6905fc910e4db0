"""`eraft check-redis` against a real Redis."""

import json

import pytest

from eraft.jobs.libraries import LIBRARIES
from eraft.tools.importer.check.job_libraries import GUIDES
from tests.clients.guide import skipping
from tests.clients.job_libraries import NAMES, JobLibrary
from tests.cluster.migration import SERVERS, call, source
from tests.docs.pages import ROOT
from tests.jobs import payloads
from tests.shardkv.commands.redis_server import redis_server

pytestmark = [pytest.mark.slow, pytest.mark.skipif("7.0" not in SERVERS, reason="needs Redis")]


def test_an_ordinary_application_gets_one_screen_and_nothing_changes(cli, tmp_path) -> None:
    with source(tmp_path) as redis:
        call(redis, "RPUSH", "jobs\x1b[2J", *range(1000))
        call(redis, "CONFIG", "SET", "requirepass", "secret")
        before = call(f":secret@{redis}", "INFO", "persistence")
        result = cli("check-redis", f"redis://:secret@{redis}")
        assert call(f":secret@{redis}", "INFO", "persistence") == before
        assert "requires a password" in cli("check-redis", f"redis://{redis}").err
    assert (result.status, result.out.count("\n") < 24) == (0, True), result
    assert "--mode standalone" in result.out and "--follow" in result.out
    assert "jobs\\x1b[2J" in result.out and "secret" not in result.out


def test_all_that_will_not_work_is_named(cli, tmp_path) -> None:
    with source(tmp_path, "--databases", "32") as redis:
        for line in ("SET a 1", "MOVE a 20", "SAVE", "ACL SETUSER default -psync"):
            call(redis, *line.split())
        call(redis, "ACL", "SETUSER", "picky", "(+get ~a)")
        call(redis, "RPUSH", "large", bytes(17 * 2**20))
        call(redis, "SET", "the larger database is read last", 1)
        result = cli("check-redis", f"redis://{redis}", "--json")
    report = json.loads(result.out)
    found = [(it["level"], it["what"].split(":")[0]) for it in report["findings"]]
    assert found == [
        ("fails", "MOVE (1 calls)"),
        ("fails", "names or elements beyond eraft's limits"),
        ("fails", "keys in database 20"),
        ("fails", 'the user "picky"'),
        ("differs", "SAVE (1 calls)"),
    ]
    assert (result.status, report["largest"][0]["key"]) == (1, "large")
    assert "+psync" in report["cannot_follow"] and report["disk_bytes"] > 3 * 17 * 2**20


@pytest.mark.ci
def test_a_redis_cluster_needs_cluster_mode_and_what_is_refused_is_unknown(cli, tmp_path) -> None:
    with redis_server(tmp_path) as redis:
        redis.execute(b"ACL", b"SETUSER", b"default", b"-config")
        result = cli("check-redis", f"redis://127.0.0.1:{redis.port}")
    assert "--mode cluster" in result.out
    assert result.out.count("--follow") == result.out.count("--follow will not work") == 1
    assert "not read: CONFIG GET" in result.out


@pytest.mark.parametrize(("gets", "is_named"), [(5_000, True), (25_000, False)])
def test_an_expensive_command_is_named_if_it_is_frequent(cli, tmp_path, gets, is_named) -> None:
    with source(tmp_path) as redis:
        for command, count in ("'GEOADD', 'g', 1, 1, 'a'", 1200), ("'GET', 'k'", gets):
            call(redis, "EVAL", f"for _ = 1, {count} do redis.call({command}) end", 0)
        report = json.loads(cli("check-redis", f"redis://{redis}", "--json").out)
    found = [(it["level"], it["what"]) for it in report["findings"]]
    assert found == [("differs", "GEOADD (19% of all calls)")] * is_named


@pytest.mark.parametrize(
    ("cluster", "policy", "advice"),
    [
        (False, "allkeys-lru", 'run CONFIG SET database-sizes "0=100mb:allkeys"'),
        (False, "volatile-ttl", 'run CONFIG SET database-sizes "0=100mb:volatile"'),
        (False, "noeviction", 'run CONFIG SET database-sizes "0=100mb:noeviction"'),
        (True, "allkeys-lru", "give cached keys a TTL"),
        (True, "noeviction", "only when its disks fill"),
    ],
)
def test_a_memory_limit_gets_the_advice_for_its_mode(
    cli, tmp_path, cluster, policy, advice
) -> None:
    flags = "--maxmemory", "100mb", "--maxmemory-policy", policy
    with redis_server(tmp_path, cluster=cluster, flags=flags) as redis:
        report = json.loads(cli("check-redis", f"redis://127.0.0.1:{redis.port}", "--json").out)
    (finding,) = report["findings"]
    assert (finding["level"], finding["advice"].endswith(advice)) == ("differs", True)


def test_a_database_with_job_queues_is_never_advised_to_evict(cli, tmp_path) -> None:
    with source(tmp_path) as redis:
        call(redis, "CONFIG", "SET", "maxmemory", "100mb", "maxmemory-policy", "allkeys-lfu")
        call(redis, "SADD", "queues", "mail")
        call(redis, "LPUSH", "queue:mail", payloads.sidekiq(queue="mail"))
        alone = cli("check-redis", f"redis://{redis}", "--json").out
        call(redis, "EVAL", "redis.call('SELECT', 2) redis.call('SET', 'page', 'v')", 0)
        beside = cli("check-redis", f"redis://{redis}", "--json").out
    for report, cache in (alone, "DATABASE"), (beside, 2):
        (finding,) = json.loads(report)["findings"]
        assert finding["advice"].endswith(f'"0=100mb:noeviction {cache}=100mb:allkeys"')


def test_a_job_library_is_named_with_its_guide_and_changes_no_verdict(cli, tmp_path) -> None:
    with source(tmp_path) as redis:
        crowd = "for n = 1, 500 do redis.call('LPUSH', 'feed:' .. n, 'x') end"
        call(redis, "EVAL", crowd, 0)
        call(redis, "SADD", "queues", "only a name")
        call(redis, "XGROUP", "CREATE", "events", "group", 0, "MKSTREAM")
        plain = cli("check-redis", f"redis://{redis}")
        call(redis, "LPUSH", "queue:mail", payloads.sidekiq(queue="mail"))
        bind = "redis.call('SELECT', 3) redis.call('SADD', '_kombu.binding.celery', ARGV[1])"
        call(redis, "EVAL", bind, 0, "celery\x06\x16\x06\x16celery")
        result = cli("check-redis", f"redis://{redis}")
        report = json.loads(cli("check-redis", f"redis://{redis}", "--json").out)
    assert "Job libraries" not in plain.out
    assert "  - Sidekiq in database 0: see docs/guides/sidekiq.md\n" in result.out
    assert report["job_libraries"] == [
        {"library": "celery", "database": 3, "guide": "docs/guides/celery.md"},
        {"library": "sidekiq", "database": 0, "guide": "docs/guides/sidekiq.md"},
    ]
    assert (plain.status, result.status, report["findings"]) == (0, 0, [])


def test_a_user_who_may_not_read_jobs_gets_the_rest_of_the_report(cli, tmp_path) -> None:
    with source(tmp_path) as redis:
        call(redis, "LPUSH", "queue:mail", payloads.sidekiq(queue="mail"))
        call(redis, "ACL", "SETUSER", "default", "-@list", "-@set")
        result = cli("check-redis", f"redis://{redis}", "--json")
    report = json.loads(result.out)
    assert (result.status, report["job_libraries"], report["types"]) == (0, [], {"list": 1})


def test_each_job_library_has_a_page_of_the_manual() -> None:
    assert GUIDES.keys() == LIBRARIES.keys() - {"stream", "unknown"}
    for guide in GUIDES.values():
        page, _, anchor = guide.page.partition("#")
        title = anchor.replace("-", " ") or guide.title.lower()
        assert f"# {title}" in (ROOT / page).read_text().lower()


@pytest.mark.downloads
@pytest.mark.parametrize("name", NAMES)
def test_each_real_job_library_is_recognized(cli, tmp_path, name) -> None:
    with source(tmp_path) as redis:
        with skipping(), JobLibrary(name, tmp_path, f"redis://{redis}/2") as library:
            library.send("plain")
        report = json.loads(cli("check-redis", f"redis://{redis}", "--json").out)
    assert [(it["library"], it["database"]) for it in report["job_libraries"]] == [(name, 2)]
