"""With `noeviction` a size is a quota: it stops the producers of its database, and nobody else."""

import pytest

from eraft import limits
from eraft._impl import frames
from tests.jobs.payloads import celery
from tests.node.clients.steering import transfer
from tests.node.monitoring.site import SAMPLE
from tests.node.relay.fronts import (
    OK,
    answer,
    gid_of,
    intercept,
    leader_of,
    move,
    release,
    shard_of,
)
from tests.node.sizes.cache_site import OOM, SIZE, VALUE, CacheSite
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow
PUSH = f"LPUSH jobs {VALUE}"
SMALL = VALUE[:500]
LARGE = "v" * (SIZE // 2)


def script(text: str) -> bytes:
    return encoded(b"EVAL", text.encode(), b"0")


@pytest.fixture
def site(monkeypatch) -> CacheSite:
    return CacheSite(monkeypatch, groups=2, policy="noeviction")


def test_a_runaway_producer_stops_only_itself_and_loses_nothing(site):
    site.do("SET session v EX 9000")
    error = site.fill(PUSH)
    assert error.startswith(OOM)
    assert b"raise `database-sizes`" in error
    assert SIZE < site.size_bytes() <= 1.04 * SIZE
    assert site.do("LLEN jobs", "EXISTS session") == b":%d\r\n:1\r\n" % site.written
    site.do("SELECT 0", PUSH, "SELECT 2", PUSH)


@pytest.mark.parametrize(
    "push",
    [
        ["MULTI", "SADD queues other", PUSH, "EXEC"],
        [script("redis.call('SADD', 'queues', 'other') redis.call('LPUSH', 'jobs', 'j')")],
    ],
    ids=["transaction", "script"],
)
def test_a_refused_push_has_no_effect(site, push):
    site.fill(PUSH)
    assert OOM in site.ask(*push)
    assert site.do("EXISTS queues", "LLEN jobs") == b":0\r\n:%d\r\n" % site.written


def test_workers_go_on_until_there_is_room_for_producers(site):
    site.fill(PUSH)
    site.do("LMOVE jobs active RIGHT LEFT", "SET lock 1", "HSET unacked tag job")
    site.do(encoded(b"LPUSH", b"jobs", celery(retries=1)))
    site.do("MULTI", "LREM active 0 x", "ZADD retry 1 job", "EXEC")
    assert site.ask(PUSH).startswith(OOM)
    site.do(*(["BRPOP jobs 1"] * 12))
    site.do(PUSH)


def test_the_reserve_goes_to_the_most_urgent_writes_and_is_bounded(site):
    writes = {
        1.0: PUSH,
        1.1: f"SET command:# {SMALL}",
        1.15: f"EVAL redis.call('SET',KEYS[1],ARGV[1]) 1 script:# {SMALL}",
        1.2: f"HSET unacked # {SMALL}",
    }
    for share, write in writes.items():
        assert site.fill(write).startswith(OOM)
        assert share * SIZE < site.size_bytes() <= (share + 0.04) * SIZE
    site.do("RPOP jobs", "BRPOP jobs 1", "EXPIRE unacked 9000", "DEL command:1")


def test_workers_can_drain_a_backlog_that_is_far_larger_than_its_new_size(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0, policy="noeviction")
    site.write(3, PUSH)
    site.declare(f"1={SIZE}")
    assert site.ask(PUSH).startswith(OOM)
    site.do("RPOP jobs 200", "HSET unacked tag job", "SET lock 1")
    drained_bytes = site.size_bytes()
    site.tick(2)
    site.fill(f"HSET unacked # {SMALL}")
    assert site.size_bytes() <= drained_bytes + 0.25 * SIZE


def test_one_large_write_does_not_take_the_reserve(site):
    site.write(0.8, PUSH)
    assert b"lacks the room for this write" in site.ask(
        encoded(b"LPUSH", b"jobs", bytes(SIZE // 2))
    )
    assert OOM in site.ask("MULTI", encoded(b"SET", b"result", bytes(SIZE // 2)), "EXEC")
    site.do(encoded(b"LPUSH", b"jobs", bytes(SIZE // 10)))
    site.do("FLUSHDB")
    site.do(encoded(b"LPUSH", b"jobs", bytes(SIZE // 2)))


def test_a_large_value_can_be_replaced_near_the_size(site):
    value = bytes(SIZE * 4 // 10)
    site.do(encoded(b"SET", b"a", value), encoded(b"SET", b"b", value))
    site.do(encoded(b"SET", b"b", value))
    assert site.ask(encoded(b"SET", b"c", value)).startswith(OOM)


@pytest.mark.parametrize("policy", ["noeviction", "allkeys"])
def test_the_size_holds_for_the_tools_which_write_at_the_leader(monkeypatch, policy):
    site = CacheSite(monkeypatch, policy=policy)
    site.client = site.world.connect(site.world.leader(1))
    site.do("ERAFT.STORED")
    replies = site.ask(*(f"SET {{db1}}{n} {2 * VALUE}" for n in range(400)))
    assert (OOM in replies) == (policy == "noeviction")
    assert 0.9 * SIZE < site.size_bytes() <= 1.15 * SIZE
    site.do(f"SET {{db0}}k {VALUE}")


@pytest.mark.parametrize(
    "write",
    [
        [f"HSET unacked tag {LARGE}"],
        ["MULTI", "RPOP jobs", f"SET result {LARGE}", "EXEC"],
    ],
    ids=["library", "exchange"],
)
def test_a_large_write_of_a_worker_need_not_fit(site, write):
    site.write(0.8, PUSH)
    site.do(*write)
    assert site.size_bytes() > 1.25 * SIZE


def test_a_short_script_that_adds_much_counts_before_the_next_tick(site):
    push = script(f"redis.call('LPUSH', 'jobs', string.rep('v', {SIZE // 100}))")
    replies = b"".join(site.ask(push) for _ in range(150))
    assert OOM in replies
    assert site.size_bytes() <= 1.04 * SIZE


def test_a_new_leader_grants_no_second_reserve(site):
    site.fill(PUSH)
    site.tick(SAMPLE)
    site.fill(f"SET command:# {SMALL}")
    gid = gid_of(site.world, 1)
    transfer(site.world, gid, site.world.others(site.world.leader(gid))[0])
    assert site.ask(PUSH, "SET k v").count(OOM) == 2


@pytest.mark.parametrize("change", ["move", "restart"])
def test_a_quota_holds_after_a_change_and_grants_no_second_reserve(site, change):
    site.fill(f"SET command:# {SMALL}")
    if change == "move":
        move(site.world, 1)
    else:
        for node_id in site.world.ids:
            site.world.stop(node_id)
        for node_id in site.world.ids:
            site.start(node_id)
        site.tick(2 * SAMPLE)
        site.client = site.world.connect(1)
    assert site.ask("SELECT 1", PUSH, "SET k v").count(OOM) == 2


def test_a_size_just_below_the_backlog_leaves_its_workers_a_whole_reserve(monkeypatch):
    site = CacheSite(monkeypatch, size_bytes=0, policy="noeviction")
    site.write(1, PUSH)
    site.declare(f"1={int(site.size_bytes() / 1.22)}")
    assert site.ask(PUSH).startswith(OOM)
    site.do("SET lock 1", "HSET unacked tag job")


def test_a_repeated_request_is_not_refused_if_its_first_attempt_was_executed(site):
    first = site.do(f"ERAFT.ONCE jobs token {PUSH}")
    site.fill(PUSH)
    assert site.do(f"ERAFT.ONCE jobs token {PUSH}") == first
    assert site.ask(f"ERAFT.ONCE jobs other {PUSH}").startswith(OOM)


def test_running_jobs_of_bullmq_can_report(site):
    site.fill(PUSH)
    site.do("MULTI", "HSET bull:q:1 progress 50", "XADD bull:q:events * event progress", "EXEC")
    site.do("RPUSH bull:q:1:logs line")
    assert site.ask("RPUSH app:logs line").startswith(OOM)


def test_a_ttl_of_a_field_does_not_make_a_producer_a_worker(site):
    site.fill(f"EVAL redis.call('SET',KEYS[1],ARGV[1]) 1 script:# {SMALL}")
    assert OOM in site.ask("MULTI", "HSET h f v", "HEXPIRE h 60 FIELDS 1 f", "EXEC")


def test_a_flood_of_refused_writes_is_examined_in_parts(site):
    site.fill(PUSH)
    before = shard_of(site.world, 1).applied
    assert site.ask(*(1000 * ["LPUSH jobs j"])).count(OOM) == 1000
    assert shard_of(site.world, 1).applied - before >= 1000 / limits.REFUSABLE_COMMANDS


def test_a_quota_holds_while_its_policy_changes(site):
    site.fill()
    assert site.configure("database-sizes", f"1={SIZE}:volatile") == OK
    assert site.ask(PUSH).startswith(OOM)


def test_short_disks_treat_a_quota_like_any_database_of_jobs(site):
    site.measure(-1)
    site.write(0.5, PUSH)
    assert site.do("LLEN jobs") == b":%d\r\n" % site.written


@pytest.mark.parametrize("times", [1.15, 2])
def test_a_live_import_may_exceed_a_quota_and_leaves_a_reserve(site, times):
    site.begin_import()
    assert site.write(times, PUSH) > 1.1 * SIZE
    site.do("DEL __eraft_replay__")
    site.tick(1)
    assert site.ask(PUSH).startswith(OOM)
    site.do("SET lock 1")


def test_a_write_of_a_tool_that_waits_is_redirected_when_its_leader_goes(monkeypatch):
    site = CacheSite(monkeypatch, policy="allkeys")
    monkeypatch.setattr(limits, "EVICTION_WAIT_S", 1000)
    monkeypatch.setattr("eraft.node.sizes.victims._ROUND_PAUSES", 0)  # rounds find nothing
    site.client = site.world.connect(site.world.leader(1))
    site.do("ERAFT.STORED")
    site.client.send(*(f"SET {{db1}}{n} {VALUE}" for n in range(300)))
    site.tick(5)
    assert 0 < site.client.received.count(OK) < 300
    transfer(site.world, 1, site.node_id)
    assert b"-MOVED" in site.ask()


def test_short_disks_do_not_stop_a_live_import_into_a_cache(monkeypatch):
    site = CacheSite(monkeypatch, policy="allkeys")
    site.begin_import()
    site.measure(-1)
    assert site.ask("SET k v") == OK


def test_a_full_database_takes_the_empty_repeat_of_a_batch_that_has_timed_out(site):
    site.fill(PUSH)
    world = site.world
    front = world.others(leader_of(world, 1))[0]
    client = world.connect(front)
    answer(world, client, "SELECT 1", "DEL none")
    intercept(world, front, frames.RELAY)
    assert answer(world, client, "DEL none").startswith(b"-TIMEOUT")
    release(world, front)
    assert answer(world, client, "DEL jobs") == b":1\r\n"
