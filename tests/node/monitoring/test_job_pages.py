"""Looking into a queue, and finding a job."""

import pickle

import pytest

from eraft import limits
from eraft.node.admin.admin_client import AdminClient
from eraft.tools.cluster_client.admin import encode
from tests.docs.pages import blocks
from tests.jobs.payloads import celery, sidekiq
from tests.node.monitoring.site import Site

pytestmark = [pytest.mark.slow, pytest.mark.ci]


@pytest.fixture
def site() -> Site:
    site = Site()
    site.do("SELECT 4", "SADD _kombu.binding.mail mail\x06\x16\x06\x16mail")
    return site


def page(
    site: Site, text: str | bytes = "", cursor: str = "", *, state="", queue="celery mail", **who
):
    return site.admin("JOBS", 4, *queue.split(), state, text, cursor, **who)


def texts(found: dict) -> list[str]:
    return [it["text"] for it in found["jobs"]]


def test_pages_have_the_next_jobs_first(site: Site) -> None:
    site.do(
        encode("LPUSH", "mail", *map(celery, range(60))), encode("LPUSH", "mail\x06\x169", "low")
    )
    site.queues()
    first = page(site)
    second = page(site, cursor=first["cursor"])
    assert texts(first) + texts(second) == [*(f"[[{n}],{{}}]" for n in range(60)), "low"]
    assert (len(first["jobs"]), first["total"], second["cursor"]) == (limits.JOBS_SHOWN, 61, None)
    assert [first["jobs"][0][it] for it in ("id", "name", "state")] == [
        "c-1",
        "tasks.send",
        "waiting",
    ]
    assert len(site.world.nodes[site.node_id].service.clients) == 1


def test_a_search_misses_no_job_that_stays_while_workers_pop(site: Site) -> None:
    site.do(encode("LPUSH", "mail", *(celery("Müller" * (n % 500 == 499)) for n in range(2500))))
    site.do(encode("HSET", "unacked", "tag", b"[%b]" % celery("Müller")))
    site.queues()
    found, cursor = [], ""
    while cursor is not None:
        step = page(site, "Müller", cursor)
        assert step["searched"] <= limits.JOBS_SEARCHED
        found, cursor = found + [it["state"] for it in step["jobs"]], step["cursor"]
        site.do("RPOP mail 150")
    assert found == ["waiting"] * 5 + ["active"]


def test_payloads_are_bounded_text_and_never_unpickled(site: Site) -> None:
    large = "a" * limits.MIB + "needle" + "b" * limits.MIB
    payloads = b"\x1b[2J<b>\n\xff\xe2\x80\xae", b"[" * 100_000, pickle.dumps(print), *[large] * 5
    site.do(encode("LPUSH", "mail", *payloads))
    site.queues()
    shown = page(site)
    assert texts(shown)[0] == r"\x1b[2J<b>\x0a\xff\xe2\x80\xae"
    assert texts(shown)[1] == "[" * limits.JOB_SHOWN_BYTES + "..."
    assert ("builtins" in texts(shown)[2], len(shown["jobs"]) < 8) == (True, True)
    found = page(site, "needle")
    assert (found["searched"], "aneedleb" in texts(found)[0]) == (2, True)


def test_jobs_with_their_own_keys_are_looked_up_and_shared_sets_are_searched(site: Site) -> None:
    site.do("HSET bull:q:meta version 6", "LPUSH bull:q:wait 1 2", "HSET bull:q:1 name a data 17")
    site.do("HSET bull:q:17 name finished data x", "SADD queues q", "SADD processes p")
    site.do(
        encode("ZADD", "retry", 1, sidekiq(other="Müller")),
        encode("ZADD", "dead", 1, sidekiq(1), 2, sidekiq(2)),
    )
    site.queues()
    found = page(site, "17", queue="bullmq q")["jobs"]
    assert [(it["id"], it["state"]) for it in found] == [("17", "by id"), ("1", "waiting")]
    assert page(site, "wait", queue="bullmq q")["jobs"] == []
    assert [it["key"] for it in page(site, "Müller", queue="sidekiq q")["jobs"]] == ["retry"]
    assert texts(page(site, state="failed", queue="sidekiq q")) == ["[2]", "[1]"]
    omissions = [page(site, "x", queue=it)["omits_active"] for it in ("sidekiq q", "bullmq q")]
    assert omissions == [True, False]


def test_a_queue_may_have_the_name_of_the_shared_row(site: Site) -> None:
    site.do("SADD queues *", encode("LPUSH", "queue:*", sidekiq(1)))
    site.do(encode("ZADD", "retry", 1, sidekiq(2)))
    site.queues()
    assert texts(site.admin("JOBS", 4, "sidekiq", "* (queue)", "", "[", "")) == ["[1]", "[2]"]


def test_a_consumer_group_has_unread_and_pending_entries(site: Site) -> None:
    site.do(*(f"XADD s 1-{n} n {n}" for n in range(1, 4)), "XGROUP CREATE s g 0")
    site.do("XREADGROUP GROUP g w COUNT 1 STREAMS s >")
    site.queues()
    assert texts(page(site, queue="stream s/g")) == ["n 2", "n 3"]
    assert texts(page(site, state="active", queue="stream s/g")) == ["n 1"]


def test_a_user_sees_only_the_jobs_that_it_may_read(site: Site) -> None:
    site.do(encode("LPUSH", "mail", celery("secret")))
    site.do("ACL SETUSER monitor on nopass +@admin +info +select %R~*")
    site.do("ACL SETUSER other on nopass +@all ~other")
    site.queues()
    assert "NOPERM" in page(site, user="monitor")
    assert "no such queue" in page(site, user="other")
    assert "secret" not in str((site.page(), site.metrics()))


def test_a_search_says_if_it_may_not_read_the_shared_keys(site: Site) -> None:
    site.do("ACL SETUSER narrow on nopass +@all ~mail*")
    site.queues()
    assert [page(site, "a", user=it)["is_partial"] for it in ("narrow", "")] == [True, False]


def test_a_text_is_found_behind_the_escapes_of_json_in_a_job_of_any_size(site: Site) -> None:
    wanted = 'Müller "Q"'
    site.do(encode("LPUSH", "mail", celery(wanted), celery("x" * limits.MIB, wanted), celery()))
    site.queues()
    large, small = texts(page(site, wanted))
    assert (wanted in large, small) == (True, r'[["Müller \"Q\""],{}]')


def test_a_wrong_request_is_answered_with_its_fault(site: Site) -> None:
    site.queues()
    assert "cursor" in page(site, cursor="1:x")
    assert "state must be" in page(site, state="done")
    assert "cannot be listed" in page(site, state="failed")
    assert "more than" in page(site, "x" * 2000)
    assert page(site, cursor="99:1-1")["jobs"] == page(site, cursor="0:1-1")["jobs"] == []
    site.do("SET mail text")
    assert "WRONGTYPE" in page(site)
    assert 'has replaced the queue\'s key "mail"' in page(site)


def test_a_job_whose_key_is_missing_or_of_a_wrong_type_hides_no_other(site: Site) -> None:
    site.do("SADD rq:queues rq:queue:odd", "RPUSH rq:queue:odd text gone good")
    site.do("SET rq:job:text x", "HSET rq:job:good description f(1)")
    site.do("ACL SETUSER narrow on nopass +@all ~rq:queue*")
    site.queues()
    found = page(site, queue="rq odd")["jobs"]
    assert [(it["id"], it["text"]) for it in found] == [
        ("text", ""),
        ("gone", ""),
        ("good", "f(1)"),
    ]
    assert texts(page(site, "f(1", queue="rq odd")) == ["f(1)"]
    # A search that may not read the jobs must not pass for a complete one.
    assert "NOPERM" in page(site, queue="rq odd", user="narrow")


def test_a_page_whose_connection_is_killed_is_answered(site: Site) -> None:
    site.queues()
    with site.world.acting(site.node_id) as node:
        admin = AdminClient(node, lambda: None, lambda *_: None, watch=site.watches[site.node_id])
        admin.receive(encode("JOBS", 4, "celery", "mail", "", "", ""))
        reader = node.service.clients[max(node.service.clients)]
        reader.close("CLIENT KILL", at_once=True)
    site.world.until(lambda: bool(admin.replies.output))
    assert b"CLIENT KILL" in admin.replies.take()


def test_a_job_is_found_by_a_long_number_or_beside_half_an_emoji(site: Site) -> None:
    site.do(encode("LPUSH", "mail", celery(2**70), celery("Müller \ud83d", argsrepr="\ud83d")))
    site.queues()
    assert texts(page(site, str(2**70))) == [f"[[{2**70}],{{}}]"]
    assert texts(page(site, "Müller")) == [r'[["Müller \ud83d"],{}]']


def test_the_manual_s_rules_suffice_for_an_engineer_on_call_and_for_bull_board(site: Site) -> None:
    rules = (it.strip().replace("PASSWORD", "any") for it in blocks("reference/queues.md", "text"))
    site.do(*rules, "LPUSH mail job")
    site.queues()
    assert texts(page(site, user="oncall")) == ["job"]
    count = "EVAL return(redis.call('LLEN',KEYS[1])) 1 bull:q:wait"
    site.do("AUTH board any", "SELECT 4", "INFO server", "CLIENT LIST", count)


def test_a_search_covers_huey_s_running_jobs_only_with_acknowledgements(site: Site) -> None:
    site.do("LPUSH huey.redis.plain job", "ZADD huey.leases.acked 1 receipt")
    site.do("HSET huey.lease_items.acked receipt job")
    site.queues()
    plain, acked = (page(site, "job", queue=f"huey {it}") for it in ("plain", "acked"))
    assert (plain["omits_active"], acked["omits_active"]) == (True, False)
    assert [it["state"] for it in acked["jobs"]] == ["active"]


def test_a_job_is_shown_without_the_details_that_its_user_may_not_read(site: Site) -> None:
    site.do("ZADD arq:queue 5000 7", "SET arq:job:7 job", "SET arq:retry:7 2")
    site.do("ACL SETUSER narrow on >any +@admin +select +@read ~arq:queue ~arq:job:*")
    site.do("XADD events 6000-0 a b", "XGROUP CREATE events all 0")
    site.do("XREADGROUP GROUP all one STREAMS events >")
    site.queues()
    for user, attempts in (("default", 2), ("narrow", None)):
        (job,) = page(site, queue="arq arq:queue", user=user)["jobs"]
        assert (job["due_ms"], job["attempts"]) == (5000, attempts)
    (entry,) = page(site, queue="stream events/all", state="active")["jobs"]
    assert (entry["created_ms"], entry["attempts"]) == (6000, 1)


def test_large_details_end_a_page_as_large_jobs_do(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "JOBS_SEARCHED_BYTES", 1000)
    for number in range(5):
        site.do(f"ZADD arq:queue 5000 {number}", f"SET arq:job:{number} job")
        site.do(f"SET arq:retry:{number} {'1' * 600}")
    site.queues()
    found = page(site, queue="arq arq:queue")
    assert len(found["jobs"]) == 2
    assert found["cursor"] is not None
