"""Jobs that dead workers hold, and the queues of the jobs in progress."""

import pytest

from eraft import limits
from eraft.cli.status import usage_status
from eraft.tools.cluster_client.admin import encode
from tests.jobs.payloads import celery, laravel
from tests.node.monitoring.site import SAMPLE, Site
from tests.node.relay.fronts import leader_of

pytestmark = [pytest.mark.slow, pytest.mark.ci]
CONTROL = "PSUBSCRIBE /0.celery.pidbox"


@pytest.fixture
def site(monkeypatch) -> Site:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 1.0)
    return Site()


def figure(site: Site, name: str = "abandoned") -> dict:
    site.tick(SAMPLE)
    return {queue: it[name] for queue, it in site.queues().items()}


def hold(site: Site, tag: int, exchange: str, routing_key: str) -> None:
    """Note a task as a Celery worker does."""
    note = f'[{celery().decode()}, "{exchange}", "{routing_key}"]'
    site.do(encode("HSET", "unacked", tag, note), f"ZADD unacked_index {tag} {tag}")


def bind(site: Site) -> None:
    site.do("SADD _kombu.binding.celery.pidbox w", "SADD _kombu.binding.tasks to-a::a to-b::b")


def test_only_the_jobs_of_dead_workers_are_abandoned_also_beside_live_ones(site: Site) -> None:
    now_s = site.world.nodes[1].turn.wall_ms // 1000
    leases = f"{now_s - 9} a {now_s - 9} b {now_s + 99} live"
    site.do(
        *(f"LPUSH bull:{it}:active a live b" for it in ("bullmq", "bull")),
        *(f"MSET bull:{it}:live:lock w bull:{it}:stalled-check 1" for it in ("bullmq", "bull")),
        "HSET bull:bullmq:meta version 6",
        "SADD rq:queues rq:queue:rq",
        f"ZADD rq:wip:rq {now_s - 9} a +inf live",
        "RPUSH rq:queue:rq:intermediate b",
        "LPUSH asynq:{asynq}:active a b live",
        f"ZADD asynq:{{asynq}}:lease {leases}",
        f"ZADD queues:laravel:reserved {leases}",
        f"ZADD dramatiq:__heartbeats__ {now_s}000 live {now_s - 61}000 dead",
        "HSET dramatiq:dramatiq.msgs a job c job",
        "HSET dramatiq:dramatiq.DQ.msgs b job",
        "SADD dramatiq:__acks__.live.dramatiq c",
        "SADD dramatiq:__acks__.dead.dramatiq a",
        "SADD queues side|kiq",
        "SADD processes h:1 h:2",
        'HSET h:1 busy 1 info {"queues":["side|kiq"]}',
        "ZADD eraft:working 0 junk 1 eraft:working|h:1|side|kiq 1 eraft:working|h:2|side|kiq",
        "LPUSH eraft:working|h:1|side|kiq live",
        "LPUSH eraft:working|h:2|side|kiq a b",
    )
    names = {"bullmq", "bull", "rq", "asynq", "laravel", "dramatiq", "side|kiq"}
    assert figure(site) == dict.fromkeys(names, 2) | {"*": None}
    rows = {it["name"]: it for it in site.page()["job_queues"] if it["stuck_s"]}
    assert (rows.keys(), rows["side|kiq"]["active"]) == (names, 3)


def test_abandoned_jobs_are_shown_until_they_are_recovered(site: Site) -> None:
    site.do("HSET bull:q:meta version 6", "LPUSH bull:q:active 1 2 3")
    assert figure(site) == {"q": 3}
    page, metrics = site.page(), site.metrics()
    assert page["problems"][0]["what"] == 'Queue "q" in db0 has jobs of dead workers.'
    assert usage_status.job_queues(page, True)[1].endswith("s, 3 abandoned")
    assert [it.value for it in metrics["eraft_queue_abandoned_jobs"]] == [3]
    assert metrics["eraft_queue_abandoned_seconds"][0].value > 1
    assert metrics["eraft_queue_unattended_seconds"][0].value == 0
    assert metrics["eraft_queues_stuck"][0].value == 1  # for a user who may not read its name
    site.do("MSET bull:q:1:lock w bull:q:2:lock w bull:q:3:lock w")
    assert (figure(site), site.page()["problems"]) == ({"q": 0}, [])


def test_jobs_that_each_lack_a_lock_for_a_moment_are_not_abandoned(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 5.0)
    site.do("SET bull:q:stalled-check 1")
    site.run("LPUSH bull:q:active #", "LTRIM bull:q:active 0 0", samples=7)
    assert [(it["active"], it["abandoned"]) for it in site.page()["job_queues"]] == [(1, 0)]


def test_the_age_of_abandoned_jobs_outlasts_the_restart_of_each_node(site: Site) -> None:
    site.do("ZADD queues:q:reserved 1 job")
    began_s = site.world.now_us / 1e6
    site.tick(8 * SAMPLE)
    for node_id in (*site.world.others(leader := leader_of(site.world)), leader):
        site.world.crash(node_id)
        site.start(node_id)
        site.tick(3 * SAMPLE)
    age_s = site.queues()["q"]["abandoned_s"]
    assert 0 <= site.world.now_us / 1e6 - began_s - age_s < 14


def test_the_age_of_abandoned_jobs_outlasts_a_lost_majority(site: Site) -> None:
    site.do("ZADD queues:q:reserved 1 job")
    site.tick(8 * SAMPLE)
    before_s = site.queues()["q"]["abandoned_s"]
    for node_id in site.world.nodes:
        site.world.isolate(node_id)
    site.tick(3 * SAMPLE)
    site.world.heal()
    assert figure(site, "abandoned_s")["q"] > before_s


def test_tasks_of_celery_stay_abandoned_until_a_worker_fetches_them_again(site: Site) -> None:
    bind(site)
    hold(site, 1, "", "a")
    assert figure(site) == {"a": 1, "b": 0, "*": None}
    site.wait(CONTROL)
    hold(site, 2, "", "a")
    assert figure(site)["a"] == 1
    site.do("ZADD unacked_index 3 1")
    assert figure(site)["a"] == 0


def test_a_celery_worker_that_returns_in_time_keeps_its_tasks(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 60.0)
    bind(site)
    hold(site, 1, "", "a")
    site.queues()
    site.wait(CONTROL)
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 1.0)  # as if the next sample came late
    assert figure(site)["a"] == 0


def test_a_node_that_is_cut_off_takes_no_worker_for_dead(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 5.0)
    site.do("SET bull:q:stalled-check 1", "SET bull:q:1:lock w EX 9", "LPUSH bull:q:active 1")
    site.queues()
    site.world.isolate(site.node_id)
    site.tick(7 * SAMPLE)
    ((group, _),) = site.watches[site.node_id].queues._groups.values()
    assert [it.abandoned.jobs for it in group.queues.watched.values()] == [0]


def test_a_celery_worker_that_waits_on_other_queues_holds_no_task_of_this_one(site: Site) -> None:
    bind(site)
    site.wait(CONTROL)
    site.wait("BRPOP b 0")
    hold(site, 1, "", "a")
    hold(site, 2, "", "b")
    assert figure(site) == {"a": 1, "b": 0, "*": None}
    site.do("HDEL unacked 1")
    hold(site, 3, "tasks", "to-any")
    assert figure(site) == {"a": None, "b": None, "*": 0}


def test_tasks_of_celery_count_for_their_queues_up_to_a_limit(site: Site, monkeypatch) -> None:
    bind(site)
    site.do(r"SADD _kombu.binding.topic b.#:^b\..*$:b")
    for tag, route in enumerate((("", "a"), ("tasks", "to-a"), ("topic", "b.c"))):
        hold(site, tag, *route)
    assert figure(site, "active") == {"a": 2, "b": 1, "*": 3}
    monkeypatch.setattr(limits, "QUEUE_UNACKED", 2)
    assert figure(site, "active") == {"a": None, "b": None, "*": 3}
    assert site.page()["headline"] == 'Queue "*" in db0 is stuck'
    site.do("DEL _kombu.binding.celery.pidbox")  # without remote control, nothing shows a death
    assert site.stuck() == set()


def test_tasks_of_celery_are_routed_by_the_bindings_of_their_prefix(site: Site) -> None:
    site.do("SADD app:_kombu.binding.tasks to-a::a", "ZADD app:unacked_index 1 1")
    site.do(encode("HSET", "app:unacked", 1, b'[%b, "tasks", "to-a"]' % celery()))
    assert figure(site, "active")["app:a"] == 1


def test_as_many_tasks_as_the_limit_allows_are_read(site: Site) -> None:
    bind(site)
    tags, note = range(limits.QUEUE_UNACKED), b'[%b, "", "a"]' % celery("x" * 1000)
    site.do(encode("HSET", "unacked", *(word for it in tags for word in (it, note))))
    site.do(f"ZADD unacked_index {' '.join(f'{it} {it}' for it in tags)}")
    assert figure(site)["a"] == len(tags)


def test_entries_are_abandoned_once_pending_for_the_age_limit_of_their_queue(site: Site) -> None:
    site.do(*(f"XADD s {it} a b" for it in "123"), "CONFIG SET watched-queues 0:s%2Fquick=5")
    for group in ("quick", "slow"):
        site.do(f"XGROUP CREATE s {group} 0", f"XREADGROUP GROUP {group} w STREAMS s >")
    site.run("XCLAIM s quick live 0 3", samples=7)
    assert [(it["active"], it["abandoned"]) for it in site.page()["job_queues"]] == [(3, 2), (3, 0)]


def test_jobs_are_stuck_with_a_quiet_sidekiq_or_when_they_are_overdue(site: Site) -> None:
    site.do("SADD queues quiet busy", "SADD processes quiet busy")
    for name, flag in (("quiet", "true"), ("busy", "false")):
        site.do(f'HSET {name} quiet {flag} info {{"queues":["{name}"]}}', f"LPUSH queue:{name} j")
    for name, due in (("due", 5), ("later", 2**50)):
        site.do("ZADD d:__heartbeats__ 1 producer", f"RPUSH d:{name}.DQ 1")
        site.do(f'HSET d:{name}.DQ.msgs 1 {{"options":{{"eta":{due}}}}}')
        site.do(encode("ZADD", f"queues:{name}:delayed", due, laravel()))
    site.tick(2 * SAMPLE)
    assert site.stuck() == {"quiet", "d:due", "due"}
