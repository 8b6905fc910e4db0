"""Dead jobs go back to where they came from, in their order, and exactly once."""

import pytest

from eraft.jobs import requeueing
from eraft.jobs.declaration import QueueId
from eraft.jobs.libraries import unknown
from eraft.jobs.requeueing import Outcome
from tests.docs.pages import blocks
from tests.jobs.payloads import celery
from tests.node.monitoring.dead_site import DeadSite

pytestmark = [pytest.mark.slow, pytest.mark.ci]
QUEUE = unknown.refilled_by(b"q", None)
MAIL = QueueId("celery", b"", b"mail", b"\x06\x16")


@pytest.fixture
def site(monkeypatch) -> DeadSite:
    monkeypatch.setattr(requeueing, "_BATCH_JOBS", 2)
    return DeadSite()


def requeue(site: DeadSite, queue: QueueId = QUEUE, call=None) -> Outcome:
    requeuer = site.requeuer(queue, call)
    return requeuer.requeue(requeuer.dead_jobs())


def fill(site: DeadSite, jobs: str, command: str = "RPUSH") -> None:
    for job in jobs:
        site.set_aside(b"q", job.encode(), command)


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
@pytest.mark.parametrize(("command", "pop"), [("RPUSH", "RPOP"), ("LPUSH", "LPOP")])
def test_jobs_leave_in_their_former_order_and_before_newer_ones(mode, command, pop, monkeypatch):
    monkeypatch.setattr(requeueing, "_BATCH_JOBS", 2)
    site = DeadSite(mode)
    site.do("LPUSH q new")
    fill(site, "abacd", command)
    assert requeue(site) == (5, [], {})
    assert site.ask(f"{pop} q 9") == b"a b a c d new".split()
    assert site.ask("KEYS eraft:*") == []


def test_members_return_to_sets_and_with_their_scores(site: DeadSite) -> None:
    site.set_aside(b"q", b"a", "ZADD", "0.30000000000000004")
    site.set_aside(b"q", b"b", "ZADD", "-inf")
    site.set_aside(b"s", b"c", "SADD")
    requeue(site)
    requeue(site, unknown.refilled_by(b"s", None))
    assert site.ask("ZRANGE q 0 -1 WITHSCORES") == b"b -inf a 0.30000000000000004".split()
    assert site.ask("SMEMBERS s") == [b"c"]


def test_one_job_returns_to_its_priority_and_the_others_keep_their_records(site) -> None:
    for number in range(3):
        site.set_aside(b"mail\x06\x163", celery(id=f"c-{number}"))
    requeuer = site.requeuer(MAIL)
    outcome = requeuer.requeue([it for it in requeuer.dead_jobs() if it.id == "c-1"])
    assert [it.id for it in outcome.left] == ["c-0", "c-2"]
    assert site.ask("LRANGE mail\x06\x163 0 -1") == [celery(id="c-1")]
    assert site.ask("HLEN eraft:reasons:mail\x06\x163") == 2


def test_a_request_that_is_repeated_doubles_no_job(site: DeadSite) -> None:
    def twice(command: list[bytes]) -> object:
        site.call(command)
        return site.call(command)

    fill(site, "abc")
    assert requeue(site, call=twice) == (3, [], {})
    assert site.ask("RPOP q 9") == [b"a", b"b", b"c"]


def test_an_interrupted_requeue_keeps_the_record_of_an_equal_job(site: DeadSite) -> None:
    def interrupted(command: list[bytes]) -> object:
        reply = site.call(command)
        if command[0] == b"EVAL":
            raise KeyboardInterrupt
        return reply

    fill(site, "aba")
    with pytest.raises(KeyboardInterrupt):
        requeue(site, call=interrupted)
    assert requeue(site) == (1, [], {})
    assert site.ask("RPOP q 9") == [b"a", b"b", b"a"]


def test_jobs_that_another_client_shifts_are_looked_up_again(site: DeadSite) -> None:
    fill(site, "abc")
    requeuer = site.requeuer(QUEUE)
    chosen = requeuer.dead_jobs()[1:2]
    site.do("RPOP eraft:dead:q")
    assert [it.place for it in requeuer.requeue(chosen).left] == [1]
    assert site.ask("RPOP q 9") == [b"b"]


def test_a_job_that_is_set_aside_meanwhile_stays_with_its_record(site: DeadSite) -> None:
    fill(site, "ab")
    requeuer = site.requeuer(QUEUE)
    chosen = requeuer.dead_jobs()
    fill(site, "a")
    (left,) = requeuer.requeue(chosen).left
    assert (left.command, site.ask("RPOP q 9")) == ("RPUSH", [b"a", b"b"])


def test_without_a_record_only_a_library_tells_the_way_back(site: DeadSite) -> None:
    site.do("LPUSH eraft:dead:q bare", "LPUSH eraft:dead:mail bare", "SET eraft:reasons:mail text")
    site.set_aside(b"q", b"member", "ZADD", "nan")
    site.set_aside(b"q", b"a", "ZADD", "1")
    outcome = requeue(site)
    assert (outcome.requeued, len(outcome.left), len(outcome.failures)) == (1, 2, 2)
    site.do("LPUSH mail new")
    assert requeue(site, MAIL) == (1, [], {})
    assert site.ask("RPOP mail 9") == [b"bare", b"new"]


@pytest.mark.parametrize(
    "obstacle", ["SET q text", *(f"ACL SETUSER default -{it}" for it in ("lrem", "hdel", "rpush"))]
)
def test_a_job_that_cannot_move_stays_dead_and_is_not_doubled(site, obstacle: str) -> None:
    fill(site, "a")
    site.do(obstacle)
    outcome = requeue(site)
    assert (outcome.requeued, len(outcome.left), len(outcome.failures)) == (0, 1, 1)
    assert (site.ask("TYPE q") != b"list", site.ask("HLEN eraft:reasons:q")) == (True, 1)


def test_the_manual_s_rules_suffice_for_a_requeue(site: DeadSite) -> None:
    site.set_aside(b"mail", celery())
    rules = (it.strip().replace("PASSWORD", "any") for it in blocks("reference/queues.md", "text"))
    site.do(*rules, "ACL SETUSER requeuer +echo", "AUTH requeuer any")  # for the site itself
    assert requeue(site, MAIL) == (1, [], {})
