"""Dead jobs are found, counted, explained and shown, whatever has become of their queue."""

import pytest

from eraft import limits
from eraft.cli.status import usage_status
from eraft.jobs import dead_jobs
from eraft.shardkv.tickets import dead_lists, notes, return_counts
from eraft.shardkv.tickets.dead_lists import Reason
from eraft.tools.cluster_client.admin import encode
from tests.jobs.payloads import celery, laravel, sidekiq
from tests.node.monitoring.dead_site import DeadSite
from tests.node.monitoring.site import SAMPLE
from tests.node.relay.fronts import move

pytestmark = [pytest.mark.slow, pytest.mark.ci]
BOUND = "SADD _kombu.binding.mail mail\x06\x16\x06\x16mail"
UNREAD = "workers died or hung up while they read the job"
CRASHED = "the job killed the process that ran it"
MODES = pytest.mark.parametrize("mode", ["standalone", "cluster"])


@pytest.fixture
def site() -> DeadSite:
    return DeadSite()


def series(site: DeadSite, user: bytes | None = None) -> dict[str, float]:
    return {it.labels["queue"]: it.value for it in site.metrics(user)["eraft_dead_jobs"]}


def test_the_dead_jobs_of_all_priorities_are_reported_until_they_are_gone(site: DeadSite) -> None:
    site.do(BOUND)
    at_ms = site.page()["time_ms"] - 3_600_000
    site.set_aside(b"mail", celery(1), at_ms=at_ms)
    site.set_aside(
        b"mail\x06\x163", celery(2, id="c-2"), reason=Reason.CRASHED, at_ms=at_ms + 600_000
    )
    assert site.dead() == {("celery", "mail"): 2}
    page, why = site.page(), f"{CRASHED}; {UNREAD}"
    (problem,) = page["problems"]
    assert page["headline"] == "2 jobs were set aside"
    assert problem["what"] == 'Queue "mail" in db0 has 2 dead jobs.'
    assert 3600 < page["job_queues"][0]["dead_s"] < 3660
    assert problem["why"].lower() == f"{why}."
    assert usage_status.job_queues(page, True)[1].endswith("2 DEAD")
    assert usage_status.dead_jobs(page, True) == [f'"mail" in db0 has 2 dead jobs: {why}']
    (sample,) = site.metrics()["eraft_dead_jobs"]
    assert sample.labels == {"db": "0", "queue": "mail", "library": "celery", "reason": why}
    shown = site.jobs("celery", "mail")
    assert [(it["id"], it["why"]) for it in shown["jobs"]] == [("c-1", UNREAD), ("c-2", CRASHED)]
    assert (shown["total"], shown["jobs"][0]["returns"]) == (2, 10)
    assert [it["state"] for it in site.jobs("celery", "mail", "", "c-2")["jobs"]] == ["dead"]
    site.do("DEL eraft:dead:mail eraft:dead:mail\x06\x163")
    assert (site.dead(), site.page()["problems"], series(site)) == ({}, [], {})


def test_each_library_gets_its_dead_jobs_and_no_dead_list_passes_for_a_queue(site) -> None:
    site.do("SADD rq:queues rq:queue:r", "HSET bull:b:meta version 6", "SADD asynq:queues a")
    site.do("HSET rq:job:7 description send(4711)")
    site.set_aside(b"app:mail\x06\x166", celery())
    site.set_aside(b"rq:queue:r", b"7", "LPUSH")
    site.set_aside(b"queue:s", sidekiq(queue="s"))
    site.set_aside(b"bull:b:wait", b"1")
    site.set_aside(b"asynq:{a}:pending", b"1")
    site.set_aside(b"queues:l", laravel(), "LPUSH")
    site.set_aside(b"huey.redis.h", b"pickle")
    site.set_aside(b"x.msgs", b"job")
    site.do("ZADD eraft:dead:__heartbeats__ 1 w", "ZADD eraft:reasons:__heartbeats__ 1 w")
    site.do("CONFIG SET watched-queues 0:eraft:dead:x.msgs=60")
    site.wait("BRPOP eraft:dead:other 0")
    names = {
        "celery": "app:mail",
        "rq": "r",
        "sidekiq": "s",
        "bullmq": "b",
        "asynq": "a",
        "laravel": "l",
        "huey": "h",
        "unknown": "x.msgs",
    }
    assert site.dead() == dict.fromkeys(names.items(), 1)
    page = site.page()
    assert [it for it in page["job_queues"] + page["queues"] if "eraft:" in it["name"]] == []
    assert site.jobs("rq", "r")["jobs"][0]["text"] == "send(4711)"
    assert page["problems"][-1]["what"] == "Other queues have 5 dead jobs."


def test_the_hashes_that_the_state_machine_writes_count_as_eraft_s_own() -> None:
    keys = notes.MARKS, return_counts.COUNTS, return_counts.counts_key(b"", b"queue")
    assert all(map(dead_jobs.is_own_key, keys))


@MODES
def test_dead_jobs_of_unknown_keys_outlast_their_queues_and_a_restart(mode: str) -> None:
    site = DeadSite(mode)
    site.set_aside(b"list", b"a", "LPUSH")
    site.set_aside(b"{x}sorted", b"b", "ZADD", "1.5")
    site.set_aside(b"s}et", b"c", "SADD")
    site.tick(2 * SAMPLE)
    site.restart()
    names = "list", "{x}sorted", "s}et"
    assert site.dead() == {("unknown", it): 1 for it in names}
    site.do("LPUSH list job", "ZADD {x}sorted 1 job", "SADD s}et job")
    for name, job in zip(names, "abc", strict=True):
        (shown,) = site.jobs("unknown", name)["jobs"]
        assert (shown["text"], shown["id"]) == (
            job,
            dead_lists.field_of(job.encode())[:12].decode(),
        )
        assert [it["state"] for it in site.jobs("unknown", name, "", "job")["jobs"]] == ["waiting"]


def test_dead_jobs_follow_their_database_to_another_group() -> None:
    site = DeadSite(groups=2)
    site.set_aside(b"q", b"a")
    assert site.dead() == {("unknown", "q"): 1}
    move(site.world)
    assert site.dead() == {("unknown", "q"): 1}
    site.do("DEL eraft:dead:q")
    assert site.dead() == {}


def test_jobs_of_12_mb_are_shown_under_a_queue_that_is_not_watched(site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUES_WATCHED", 2)
    site.do("SADD _kombu.binding.busy busy\x06\x16\x06\x16busy", "LPUSH busy 1 2", BOUND)
    assert "mail" not in site.queues()
    site.set_aside(b"mail\x06\x163", celery("x" * 9_000_000, id="large"))
    assert site.dead() == {("celery", "mail"): 1}
    (job,) = site.jobs("celery", "mail")["jobs"]
    assert (job["id"], job["why"], job["size_bytes"] > 12_000_000) == ("large", UNREAD, True)


def test_more_dead_lists_than_a_node_keeps_are_counted_and_found_later(site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "KEYS_MATCHED", 2)
    monkeypatch.setattr(limits, "DEAD_LISTS_KNOWN", 6)
    monkeypatch.setattr(limits, "DEAD_LISTS_REPORTED", 4)
    site.do("MULTI", *(f"LPUSH eraft:dead:q{n} job" for n in range(11)), "EXEC")
    site.tick(2 * SAMPLE)
    assert (len(site.dead()), series(site)[""]) == (4, 2)
    seen = set()
    while found := [name for _, name in site.dead()]:
        seen.update(found)
        site.do(*(f"DEL eraft:dead:{it}" for it in found))
    assert seen == {f"q{n}" for n in range(11)}


def test_a_scan_finds_the_dead_lists_that_a_restart_has_no_room_for(site, monkeypatch) -> None:
    site.do(*(f"LPUSH eraft:dead:q{n} job" for n in range(200)))
    site.tick(SAMPLE)
    monkeypatch.setattr(limits, "KEYS_MATCHED", 16)
    site.restart()
    assert len(site.dead()) == 200


def test_the_dead_jobs_of_an_overlong_key_are_counted(site: DeadSite) -> None:
    site.set_aside(b"k" * 1000, b"job")
    site.do(BOUND)
    assert ("mail" in site.queues(), series(site)) == (True, {"": 1})
    assert "at least 1 more dead job" in usage_status.dead_jobs(site.page(), True)[0]


@pytest.mark.parametrize(
    "record", [b"", b"[1]", b'{"reason": [], "command": {}, "returns": -1, "at_ms": 1e99}', None]
)
def test_a_job_is_shown_without_a_valid_record(site: DeadSite, record: bytes | None) -> None:
    site.do("LPUSH eraft:dead:q job")
    if record is None:
        site.do("SET eraft:reasons:q text")
    else:
        site.do(encode("HSET", "eraft:reasons:q", dead_lists.field_of(b"job"), record))
    assert site.queues()["q"]["dead_why"] == "no known reason is recorded"
    (job,) = site.jobs("unknown", "q")["jobs"]
    assert [job[it] for it in ("reason", "returns", "at_ms", "command")] == [None] * 4


def test_dead_jobs_need_the_rights_to_their_keys(site: DeadSite) -> None:
    site.do("ACL SETUSER narrow on nopass +@all ~mail* ~unacked", BOUND)
    site.do("ACL SETUSER other on nopass +@all ~other", encode("LPUSH", "mail", celery("secret")))
    site.set_aside(b"mail", celery("secret"))
    site.queues()
    assert "NOPERM" in site.jobs("celery", "mail", user="narrow")
    assert "no such queue" in site.jobs("celery", "mail", user="other")
    found = site.jobs("celery", "mail", "", "secret", user="narrow")
    assert ([it["state"] for it in found["jobs"]], found["omits_dead"]) == (["waiting"], True)
    assert series(site, b"other") == {"": 1}
    assert "mail" not in str(site.page(b"other"))
    assert "secret" not in str((site.page(), site.metrics()))
