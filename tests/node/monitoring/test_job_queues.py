"""Job queues, as the console, the metrics and `eraft queues` get them."""

import json
from random import Random

import pytest

from eraft import limits
from eraft.databases import BUCKET_OF
from eraft.diagnosis import problems
from eraft.jobs.libraries import LIBRARIES
from eraft.shardkv.urgency import Urgency
from eraft.tools.cluster_client.admin import encode
from tests.jobs.payloads import celery, sidekiq
from tests.node.monitoring.site import SAMPLE, Site, jobs
from tests.node.relay.fronts import answer, gid_of, leader_of, shard_of

pytestmark = pytest.mark.slow
STUCK_SAMPLES = 6
BINDING = "SADD _kombu.binding.mail mail\x06\x16\x06\x16mail"


@pytest.fixture
def site(monkeypatch) -> Site:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 9.0)
    return Site()


def part(queue: dict, *names: str) -> tuple:
    return tuple(queue[it] for it in names)


def test_a_batch_whose_workers_have_died_is_stuck_and_plain_data_is_not(site: Site) -> None:
    site.visit("batch", "slow", "reply")
    site.do(f"LPUSH batch {jobs(200)}", f"LPUSH slow {jobs(200)}", "LPUSH reply late")
    site.run("RPOP batch", samples=2)
    site.run("RPOP slow", "LPUSH log #", "ZADD index # m#", "XADD events * a b", samples=8)
    page = site.page()
    assert [it["name"] for it in page["job_queues"]] == ["batch", "slow"]
    assert page["headline"] == 'Queue "batch" in db0 is stuck'
    assert page["problems"][0]["why"].startswith("198 jobs wait, the oldest for 1")
    batch, slow = page["job_queues"]
    assert part(batch, "in_per_minute", "out_per_minute", "failed_per_minute") == (200, 2, None)
    assert part(slow, "stuck_s", "active", "workers") == (None, None, None)
    others = {it["name"]: it["stuck_s"] for it in page["queues"] if not it["has_jobs"]}
    assert others == dict.fromkeys(("log", "index", "events", "reply"))
    released = {it.labels["queue"]: it.value for it in site.metrics()["eraft_queue_stuck_seconds"]}
    assert (released["batch"] >= 9, released["slow"], released["log"]) == (True, 0, 0)
    assert site.metrics()["eraft_queues_stuck"][0].value == 1
    site.do("RPOP batch")
    assert (site.stuck(), site.page()["headline"]) == (set(), problems.ALL_SERVED)


@pytest.mark.ci
def test_a_queue_is_found_although_its_checksum_has_the_separator_of_celery(site: Site) -> None:
    site.wait("BRPOP jobs-38622 0")
    assert [*site.queues()] == ["jobs-38622"]


@pytest.mark.ci
def test_every_node_exports_each_queue_and_only_the_leader_its_key(site: Site) -> None:
    site.do(BINDING, *(f"RPUSH other{n} {jobs(20)}" for n in range(6)), "LPUSH mail\x06\x163 a b")
    site.queues()
    for node_id in (1, 2, 3):
        metrics = site.metrics(node_id=node_id)
        found = {
            (*part(it.labels, "queue", "state"), it.value) for it in metrics["eraft_queue_jobs"]
        }
        assert found == {("mail", "waiting", 2), ("mail", "active", 0), ("*", "active", 0)}
        keys = {it.labels["queue"] for it in metrics["eraft_queue_length"]}
        assert ("mail" in keys) == (node_id == leader_of(site.world))
        assert metrics["eraft_queue_live_workers"] == []


@pytest.mark.system
@pytest.mark.parametrize("seed", range(3))
def test_no_age_overstates_whatever_commands_and_leaders_do(site: Site, seed: int) -> None:
    site.do("CONFIG SET watched-queues 0:q=600", "RPUSH q 0")
    rng, world, known = Random(seed), site.world, 0
    pushed_s = {0: world.nodes[site.node_id].turn.now_s}
    commands = (
        *3 * ("LPUSH q # #", "RPUSH q #", "RPOP q", "LPOP q"),
        *(
            "DEL q",
            "LTRIM q 1 -1",
            "LINSERT q BEFORE 0 #",
            "LMOVE new q LEFT LEFT",
            "COPY new q REPLACE",
        ),
        *("RENAME new q", "SORT new STORE q", "EVAL return(redis.call('LPUSH',KEYS[1],#)) 1 q"),
    )
    for step in range(1, 40):
        pushed_s[step] = world.nodes[site.node_id].turn.now_s
        length = int(site.do("LLEN q")[1:]) or 1
        site.do("DEL new", f"RPUSH new {jobs(length, str(step))}")
        chosen = (it.replace("#", str(step)).split() for it in rng.sample(commands, 2))
        answer(world, site.client, *(encode(*it) for it in chosen))
        steps = [int(it) for it in site.do("LRANGE q 0 -1").split()[2::2]]
        if step % 13 == 0 and (leader := leader_of(world)) != site.node_id:
            world.crash(leader)
            site.start(leader)
        queue = site.queues()["q"]
        assert queue["waiting"] == len(steps)
        true_s = world.nodes[site.node_id].turn.now_s - pushed_s[min(steps)] if steps else 0
        assert queue["oldest_s"] <= true_s + 0.1, step
        known += queue["oldest_s"] > 6
    assert known > 5


@pytest.mark.ci
def test_an_age_outlasts_a_failover_and_the_restart_of_each_node(site: Site) -> None:
    site.visit("batch")
    site.do(f"LPUSH batch {jobs(5)}")
    began_s = site.world.now_us / 1e6
    site.tick(5 * SAMPLE)
    for _ in range(3):
        leader = leader_of(site.world)
        site.world.crash(leader)
        site.node_id = site.world.others(leader)[0]
        assert site.stuck() == {"batch"}
        site.start(leader)
        site.tick(4 * SAMPLE)
    oldest_s = site.queues()["batch"]["oldest_s"]
    assert 0 <= site.world.now_us / 1e6 - began_s - oldest_s < 15


@pytest.mark.ci
def test_after_a_restart_of_all_nodes_an_age_is_the_job_s_own_or_a_bound(site: Site) -> None:
    now_s = site.world.nodes[1].turn.wall_ms / 1000
    site.do(BINDING, "LPUSH mail a", "SADD queues old future", "ZADD z 1 a 2 b")
    for name, at_s in (("old", now_s - 3600), ("future", now_s + 3600)):
        site.do(encode("LPUSH", f"queue:{name}", sidekiq(enqueued_at=at_s)))
    site.tick(SAMPLE)
    for node_id in (1, 2, 3):
        with site.world.acting(node_id) as node:
            node.writing.write_all()
            node.store.flush()
        site.world.stop(node_id)
    for node_id in (1, 2, 3):
        site.start(node_id)
    site.tick(2 * SAMPLE)
    found = {
        n: (it["oldest_s"] // 60, it["oldest_predates_history"])
        for n, it in site.queues().items()
        if n != "*"
    }
    assert found == {"mail": (0, True), "old": (60, False), "future": (0, True)}
    assert site.collections()["z"]["length"] == 2


@pytest.mark.ci
def test_a_queue_is_found_after_its_database_has_moved(monkeypatch) -> None:
    site = Site(groups=2)
    site.do("SADD rq:queues rq:queue:idle rq:queue:busy", "RPUSH rq:queue:busy a b")
    site.queues()
    site.order("MOVE", str(3 - gid_of(site.world)), str(BUCKET_OF[0]), ticks=10 * SAMPLE)
    assert {name: it["waiting"] for name, it in site.queues().items()} == {"busy": 2, "idle": 0}


@pytest.mark.ci
def test_libraries_are_found_with_their_own_prefixes(site: Site) -> None:
    site.do(
        "SADD app:_kombu.binding.tasks low.#:^low\\..*$:a:b",
        "LPUSH app:a:b:7 job",
        "SADD _kombu.binding.celery.pidbox \x06\x16\x06\x16w.celery.pidbox",
        "SADD {rq}:queues {rq}:queue:x",
        "HSET my:app:mail:meta version 6",
        "XADD my:app:mail:events * a b",
        "ZADD my:app:mail:prioritized 1 a",
        "ZADD ns:__heartbeats__ 1 w",
        "HSET ns:q.DQ.msgs id job",
        "SADD resque:queues r",
        "SET resque:stat:processed 1",
        "SET queues text",
        "XADD user:1:events * a b",
        "ZADD top:queue 1 a",
    )
    for pop in ("BZPOPMIN my:app:mail:marker", "BRPOP 1.reply.celery.pidbox", "BRPOP app:a:b"):
        site.wait(f"{pop} 0")
    found = {n: part(it, "library", "waiting", "idle_workers") for n, it in site.queues().items()}
    assert found == {
        "app:*": ("celery", None, 0),
        "app:a:b": ("celery", 1, 1),
        "{rq}:x": ("rq", 0, 0),
        "my:app:mail": ("bullmq", 1, 1),
        "ns:q": ("dramatiq", 0, 0),
    }


@pytest.mark.ci
def test_a_queue_is_not_stuck_while_it_is_paused_or_a_worker_shows_life(site: Site) -> None:
    for name in ("paused", "busy", "dead"):
        site.do(f"HSET bull:{name}:meta version 6", f"LPUSH bull:{name}:wait 1")
        site.do(f"SADD rq:queues rq:queue:r-{name}", f"RPUSH rq:queue:r-{name} 1")
        site.do(f"SADD rq:workers:r-{name} rq:worker:{name}", f"SADD queues s-{name}")
        site.do(encode("LPUSH", f"queue:s-{name}", sidekiq()), f"SADD processes {name}")
    site.do(
        "HSET bull:paused:meta paused 1", "SET bull:busy:stalled-check 1", "DEL rq:queue:r-paused"
    )
    site.do(
        "HSET rq:worker:busy state busy", "HSET rq:worker:dead state idle", "DEL queue:s-paused"
    )
    site.do(encode("HSET", "busy", "busy", 2, "info", json.dumps({"queues": ["s-busy"]})))
    site.do(BINDING, "LPUSH mail a", "HSET unacked t job", "SADD _kombu.binding.celery.pidbox w")
    site.tick(STUCK_SAMPLES * SAMPLE)
    assert site.stuck() == {"dead", "r-dead", "s-dead", "mail"}
    site.wait("PSUBSCRIBE /0.celery.pidbox")
    site.do("SET rq:suspended 1")
    assert site.stuck() == {"dead", "s-dead"}


@pytest.mark.ci
def test_each_consumer_group_is_a_queue(site: Site) -> None:
    site.do(*(f"XGROUP CREATE events {it} 0 MKSTREAM" for it in "abc"))
    site.wait("XREADGROUP GROUP c w BLOCK 0 STREAMS events >")
    site.run("XADD events #-1 f v", "XREADGROUP GROUP a w STREAMS events >")
    found = {n: part(it, "waiting", "active") for n, it in site.queues().items()}
    assert found == {"events/a": (0, 8), "events/b": (8, 0), "events/c": (7, 1)}
    assert 10 < site.queues()["events/b"]["oldest_s"] < 60  # its ids are no times
    key = site.collections()["events"]
    assert [bool(it["stuck_s"]) for it in (key, *key["groups"])] == [True, False, True, True]


@pytest.mark.ci
def test_failures_are_counted_although_their_set_is_trimmed(site: Site) -> None:
    site.do("SADD rq:queues rq:queue:q", "SADD queues q", "SET stat:processed 5")
    site.queues()
    failed = (
        "ZADD rq:failed:q # a# # b#",
        "ZADD rq:failed:q 99 a#",
        "ZREMRANGEBYRANK rq:failed:q 1 -1",
    )
    site.run(*failed, "INCR stat:failed", "INCRBY stat:processed 3", samples=4)
    site.queues()
    found = {
        it["key"]: part(it, "failed_per_minute", "out_per_minute")
        for it in site.page()["job_queues"]
    }
    assert found == {"rq:queue:q": (8, 0), "schedule": (4, 12), "queue:q": (None, 0)}


@pytest.mark.ci
def test_an_operator_names_a_queue_and_its_greatest_age(site: Site) -> None:
    site.do("SELECT 2", "SADD rq:queues rq:queue:mail", "RPUSH rq:queue:mail a", "ZADD due 1 a")
    for name, age in (("mail", 2), ("due", "off"), ("new key\n", 5)):
        assert "revision" in site.admin("META", "WATCH", 2, name, age)
    site.run("RPUSH rq:queue:mail b", "LPOP rq:queue:mail", "RPUSH rq:queue:mail c")
    assert b"2:due=off 2:mail=2 2:new%20key%0A=5" in site.do("CONFIG GET watched-queues")
    found = {n: part(it, "library", "waiting", "old", "stuck_s") for n, it in site.queues().items()}
    assert found == {
        "mail": ("rq", 9, True, None),
        "due": ("unknown", 1, False, None),
        "new key\\x0a": ("unknown", 0, False, None),
    }
    assert site.page()["headline"] == 'Queue "mail" in db2 has old jobs'
    site.admin("META", "WATCH", 2, "due", "NONE")
    assert "due" not in site.queues()
    for words in ((2, "due", "NONE"), (16, "q", 1), (0, "", 1), (0, "q" * 257, 1), (0, "q", 0)):
        assert site.admin("META", "WATCH", *words).startswith("-ERR"), words


@pytest.mark.ci
def test_among_many_queues_the_series_are_bounded_and_a_named_one_has_room(
    site: Site, monkeypatch
) -> None:
    monkeypatch.setattr(limits, "QUEUES_OMITTED", 100)
    site.do(
        *(
            f"SADD rq:queues {' '.join(f'rq:queue:{n}-{it}' for it in range(100))}"
            for n in range(30)
        )
    )
    site.do("CONFIG SET watched-queues 0:29-99=60", "RPUSH rq:queue:29-99 a")
    site.wait("BRPOP reply 0")
    queues = site.queues()
    assert (len(queues), "reply" in queues) == (limits.QUEUES_WATCHED, False)
    assert part(queues["29-99"], "library", "waiting") == ("rq", 1)
    assert site.page()["omitted_queues"] == 0  # none of them has jobs
    assert len(site.metrics()["eraft_queue_oldest_seconds"]) == limits.QUEUES_WATCHED
    known = limits.QUEUES_WATCHED + limits.QUEUES_OMITTED
    assert len(shard_of(site.world).rows.arrivals) <= 2 * known


@pytest.mark.ci
def test_a_queue_with_jobs_replaces_an_empty_one_or_one_of_a_crowded_database(monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUES_WATCHED", 4)
    site = Site()
    site.do("SELECT 4", *(f"RPUSH asynq:{{{n}}}:pending a" for n in range(6)))
    site.do("SELECT 0", "SADD rq:queues rq:queue:a rq:queue:b rq:queue:c")
    assert (len(site.queues()), site.page()["omitted_queues"]) == (4, 2)
    site.do(*(f"RPUSH rq:queue:{it} job" for it in "abc"))
    assert [it["database"] for it in site.queues().values()] == [0, 0, 4, 4]
    site.do("SELECT 4", "FLUSHDB")
    assert ({*site.queues()} > {*"abc"}, site.page()["omitted_queues"]) == (True, 0)


@pytest.mark.ci
def test_only_a_registered_queue_is_kept_without_jobs(site: Site, monkeypatch) -> None:
    site.visit("mine")
    site.do("SADD rq:queues rq:queue:q", "RPUSH mine a b", "DEL mine")
    assert {*site.queues()} == {"q", "mine"}
    monkeypatch.setattr(limits, "QUEUE_KEPT_S", 3)
    assert {*site.queues()} == {"q"}
    assert len(shard_of(site.world).rows.arrivals) == 2


@pytest.mark.ci
def test_data_that_a_declaration_cannot_read_is_unknown(site: Site, monkeypatch) -> None:
    site.do("SADD rq:queues rq:queue:q", "SET rq:wip:q text", "SET rq:workers:q text", BINDING)
    site.do("SADD queues s", "SADD processes p", "HSET p info [[[", "SET queue:s text")
    monkeypatch.setattr(type(LIBRARIES["celery"]), "probe", lambda *_: 1 // 0)
    found = {n: part(it, "waiting", "active", "workers") for n, it in site.queues().items()}
    assert found["q"] == found["mail"] == (0, None, None)
    assert found["s"] == (None, None, None)


@pytest.mark.ci
@pytest.mark.parametrize("number", ["9" * 400, "-1"])
def test_a_counter_that_is_no_count_is_unknown(site: Site, number: str) -> None:
    site.do("SADD queues s", "SADD processes p", "SADD asynq:queues a")
    site.queues()
    site.do(f"SET stat:failed {number}", f"SET asynq:{{a}}:failed {number}", "LPUSH queue:s a")
    found = {name: part(it, "waiting", "workers") for name, it in site.queues().items()}
    assert found == {"*": (None, None), "s": (1, 0), "a": (0, None)}


@pytest.mark.ci
def test_overdue_jobs_and_a_capped_stream_are_stuck_and_results_are_not(site: Site) -> None:
    now_ms = site.world.nodes[1].turn.wall_ms
    for name, due_ms in (("overdue", 5), ("later", now_ms + 10**6)):
        site.do(f"HSET bull:{name}:meta version 6", f"XADD bull:{name}:events * a b")
        site.do(f"ZADD bull:{name}:delayed {due_ms << 12} 1")
    site.wait("BRPOPLPUSH result result 0")
    site.do("XGROUP CREATE capped g 0 MKSTREAM", *["XADD capped * a b"] * 2)
    site.run("XADD capped MAXLEN 2 * a b", "LPUSH result #", samples=STUCK_SAMPLES)
    assert site.stuck() == {"overdue", "capped/g"}
    assert 9 < site.queues()["overdue"]["oldest_s"] < 30
    assert site.page()["problems"][1]["why"].startswith("Jobs are due, the oldest for ")


@pytest.mark.ci
def test_a_named_queue_keeps_its_history_and_its_end_while_a_worker_blocks(site: Site) -> None:
    site.do("CONFIG SET watched-queues 0:q=60")
    site.wait("BLPOP q 0")
    site.queues()
    site.do("RPUSH q a b c")
    assert part(site.queues()["q"], "in_per_minute", "out_per_minute") == (3, 1)
    page = site.admin("JOBS", 0, "unknown", "q", "", "", "")
    assert [it["text"] for it in page["jobs"]] == ["b", "c"]


@pytest.mark.ci
def test_names_are_text_and_only_for_those_who_may_read_them(site: Site) -> None:
    names = (b'web:"}\n`<b>\xff', b"secret", b"web:" + b"x" * 300)
    site.do("ACL SETUSER web on nopass +info ~web:*", "ACL SETUSER all on nopass +info %R~*")
    site.do("ACL SETUSER writer on nopass +info %W~*", "XGROUP CREATE hidden private 0 MKSTREAM")
    site.wait(encode("BRPOP", *names, 3))
    site.tick(2 * SAMPLE)
    site.run(*(encode("RPUSH", it, "j") for it in names), "XADD hidden * a b")
    escaped = r"web:\"}\x0a\x60<b>\xff"
    assert {it["name"] for it in site.page(b"web")["job_queues"]} == {escaped, None}
    assert site.page(b"web")["headline"].startswith("A queue that you may not read in db0 and 2")
    for family in ("eraft_queue_length", "eraft_queue_jobs"):
        assert [it.labels["queue"] for it in site.metrics(b"web")[family]] == [escaped]
    for shown in (site.page(b"writer"), site.metrics(b"writer")):
        assert not any(it in str(shown) for it in ("secret", "hidden", "private", "web:"))
    assert site.metrics(b"writer")["eraft_queues_stuck"][0].value == 3
    assert site.page(b"all")["job_queues"] == site.page()["job_queues"]


@pytest.mark.ci
def test_refused_pushes_come_before_a_stuck_queue(site: Site) -> None:
    site.do(BINDING, encode("LPUSH", "mail", celery()))
    for node_id in (1, 2, 3):
        with site.world.acting(node_id) as node:
            node.on_free_disk(node.disk_space.budget.mark_bytes(Urgency.PUSH) - 1)
    site.tick(STUCK_SAMPLES * SAMPLE)
    assert (b"MISCONF" in answer(site.world, site.client, "LPUSH mail a"), site.stuck()) == (
        True,
        {"mail"},
    )
    page = site.page()
    assert page["headline"] == "New jobs are refused: the disks are nearly full"
    assert part(page["problems"][0], "level", "what") == ("read-only", "New jobs are refused.")
    refused = {it.labels["role"]: it.value for it in site.metrics()["eraft_writes_refused"]}
    assert refused == {"producer": 1, "worker": 0, "other": 0}


@pytest.mark.ci
def test_cluster_mode_has_queues_and_no_databases(monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUEUE_STUCK_S", 9.0)
    site = Site("cluster")
    site.run("RPUSH asynq:{db3}:pending a")
    assert site.page()["headline"] == 'Queue "db3" is stuck'


@pytest.mark.ci
def test_a_delayed_job_of_bullmq_is_overdue_from_its_time_on(site: Site) -> None:
    site.do("HSET bull:q:meta version 6", "XADD bull:q:events * a b")
    site.do(f"ZADD bull:q:delayed {site.world.nodes[1].turn.wall_ms << 12} 1")
    site.tick(2 * SAMPLE)
    assert site.queues()["q"]["oldest_s"] > 0


@pytest.mark.ci
def test_queues_of_the_same_name_show_the_jobs_of_their_own_databases(site: Site) -> None:
    for database in (0, 1):
        site.do(f"SELECT {database}", BINDING, f"LPUSH mail of-{database}")
    site.queues()
    pages = [site.admin("JOBS", it, "celery", "mail", "", "", "") for it in (0, 1)]
    assert [job["text"] for it in pages for job in it["jobs"]] == ["of-0", "of-1"]
