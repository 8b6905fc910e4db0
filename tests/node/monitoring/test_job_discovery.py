"""Queues with unusual separators, prefixes and names, or with only some of their keys."""

import pytest

from eraft import limits
from eraft.tools.cluster_client.admin import encode
from tests.jobs.payloads import celery, laravel, sidekiq
from tests.node.monitoring.site import Site

pytestmark = [pytest.mark.slow, pytest.mark.ci]


@pytest.fixture
def site() -> Site:
    return Site()


def waiting(site: Site) -> dict[str, tuple]:
    rows = site.queues().values()
    return {it["name"]: (it["library"], it["waiting"]) for it in rows if not it["shared"]}


def test_a_queue_of_celery_is_found_with_any_separator(site: Site) -> None:
    names = []
    for separator in ("\x06\x16", ":", "::", "|", "/", ".", "__", "-p-", "$"):
        for key, pattern in ((None, ""), ("billing", ""), ("", ""), ("a.#", r"^a\..*?$")):
            names.append(name := f"feed:all.{len(names)}x")
            binding = separator.join((name if key is None else key, pattern, name))
            site.do(f"SADD _kombu.binding.x {binding}", f"LPUSH {name}{separator}3 job")
    assert waiting(site) == dict.fromkeys(names, ("celery", 1))


def test_the_messages_of_celery_reveal_a_queue_without_a_binding(site: Site) -> None:
    site.do(*(encode("LPUSH", it, celery()) for it in ("app:mail", "app:mail:kept:2024")))
    assert waiting(site) == {"app:mail": ("celery", 1)}
    site.do(encode("LPUSH", "app:mail|6", celery()))
    assert waiting(site) == {"app:mail": ("celery", 2)}


def test_a_queue_is_found_by_any_key_that_has_its_jobs(site: Site) -> None:
    site.do(
        "SET arq:job:2 job",
        "ZADD emails 1 expired 2 2",
        encode("LPUSH", "myqueue:queue:a", sidekiq(queue="a")),
        "HSET x:queue:y:job:1 origin b",
        "RPUSH x:queue:y:queue:b 1",
        "ZADD n:s:__heartbeats__ 1 w",
        "HSET n:s:c:d.msgs 1 job",
        "RPUSH n:s:c:d 1",
        "ZADD asynq:{e}:retry 1 job",
        "HSET bull:f:1 opts {}",
        "LPUSH bull:f:paused 1",
        encode("RPUSH", "shop-database-queues:{g}", laravel("x" * 20_000)),
        "SADD resque:queues h",
        "RPUSH resque:queue:h job",
        "SADD rq:queues mine/i",
        "RPUSH mine/i 1",
        *(f"RPUSH {it} 1 2" for it in ("user:1:active", "queues:visitors", "queue:tickets")),
    )
    assert waiting(site) == {
        "emails": ("arq", 2),
        "myqueue:a": ("sidekiq", 1),
        "x:queue:y:b": ("rq", 1),
        "n:s:c:d": ("dramatiq", 1),
        "e": ("asynq", 0),
        "f": ("bull", 1),
        "shop-database-{g}": ("laravel", 1),
        "resque:queue:h": ("unknown", 1),
        "mine/i": ("unknown", 1),
    }


def test_many_other_keys_hide_neither_a_long_queue_nor_a_short_one(site: Site, monkeypatch) -> None:
    site.do("SET arq:job:1 job", *(f"ZADD top{it} 1 a 2 b" for it in range(limits.LONGEST_KNOWN)))
    assert waiting(site) == {}
    site.do("ZADD short 1 1")
    assert [*waiting(site)] == ["short"]
    monkeypatch.setattr(limits, "KEYS_MATCHED", 0)
    site.do("ZADD long 1 1 2 2 3 3")
    assert [*waiting(site)] == ["long", "short"]


def test_an_idle_worker_reveals_its_queue_and_bullmq_takes_over_from_bull(site: Site) -> None:
    site.do("SET bull:q:stalled-check 1")
    site.wait("BRPOPLPUSH bull:q:wait bull:q:active 0")
    site.wait("BLPOP queues:mail:notify 0")
    found = [(it["library"], it["idle_workers"]) for it in site.queues().values()]
    assert found == [("bull", 1), ("laravel", 1)]
    site.do("XADD bull:q:events * a b")
    site.queues()
    assert [it["library"] for it in site.page()["job_queues"]] == ["bullmq", "laravel"]


def test_each_of_many_consumer_groups_has_a_row(site: Site) -> None:
    site.do(*(f"XGROUP CREATE s {it} 0 MKSTREAM" for it in range(limits.QUEUE_GROUPS + 1)))
    assert len(waiting(site)) == limits.QUEUE_GROUPS + 1


def test_a_queue_whose_name_is_too_long_counts_as_omitted(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUES_OMITTED_BYTES", 2 * limits.QUEUE_NAME_BYTES)
    site.do(*(f"RPUSH huey.redis.{it * limits.QUEUE_NAME_BYTES} job" for it in "abc"))
    assert (waiting(site), site.page()["omitted_queues"]) == ({}, 2)
    site.do("FLUSHDB")
    assert (waiting(site), site.page()["omitted_queues"]) == ({}, 0)
