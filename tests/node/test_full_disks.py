"""Disks that fill: writes are refused by urgency, the log gives way, stalls are told."""

from collections.abc import Iterable

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.diagnosis.faults import Code
from eraft.node.admission.full_disks import footprint, urgency_of
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.monitoring import health, node_reports, node_status
from eraft.node.options import NodeOptions
from eraft.shardkv.command_table.specs import ALL_COMMANDS, Kind
from eraft.shardkv.urgency import Urgency
from tests.jobs.payloads import celery
from tests.node.relay.fronts import answer, intercept, release, replies
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

GIB = 1024 * limits.MIB
ROOM = 1 << 40
ANNOUNCED_TICKS = round(2 * limits.LEADS_INTERVAL_S / limits.TICK_S) + 1
MODES = ("cluster", "standalone")
REFUSED = b"-MISCONF eraft refuses writes: "


def script(*calls: str) -> bytes:
    lines = (f"redis.call({', '.join(map(repr, it.split()))})" for it in calls)
    return encoded(b"EVAL", " ".join(lines).encode(), b"1", b"{q}")


def transaction(*commands: str) -> list[str | bytes]:
    return ["MULTI", *commands, "EXEC"]


REQUESTS: dict[Urgency, list[list[str | bytes]]] = {
    Urgency.PUSH: [
        ["LPUSH {q}added a"],
        ["XADD {q}added-stream * a b"],
        [f"SET {{q}}added-value {'v' * limits.SMALL_WRITE_BYTES}"],
        transaction("EXPIRE {q}jobs 900", "HSET {q}added-job a b", "RPUSH {q}added a"),  # RQ
        transaction("LPUSH {q}added a", "LTRIM {q}added 0 9"),
        [script("INCR {q}added-id", "LPUSH {q}added a")],  # BullMQ
    ],
    Urgency.COMMAND: [["SET {q}lock a NX PX 9000"], ["HSET {q}worker state idle"], ["INCR {q}n"]],
    Urgency.TRANSACTION: [
        transaction("ZADD {q}index 1 a", "HSET {q}unacked a b"),  # Celery has popped a job
        transaction("SETEX {q}result 900 a", "PUBLISH {q}result a"),
        [script("SET {q}lock a")],
    ],
    Urgency.EXCHANGE: [
        [script("RPOPLPUSH {q}jobs {q}active", "XADD {q}events * event active")],  # BullMQ
        transaction("HSET {q}job status done", "XADD {q}results * a b", "ZREM {q}index a"),  # RQ
        transaction("HGET {q}job status", "DEL {q}expired-lock", "RPUSH {q}done a"),
    ],
    Urgency.DRAIN: [
        ["RPOP {q}jobs"],
        ["BRPOP {q}jobs 0"],
        ["LMOVE {q}jobs {q}active RIGHT LEFT"],
        ["BLMOVE {q}jobs {q}active RIGHT LEFT 0"],
        ["XREADGROUP GROUP g c COUNT 1 BLOCK 1 STREAMS {q}stream >"],
        ["XACK {q}stream g 1-1"],
        ["XTRIM {q}events MAXLEN 0"],
        ["EXPIRE {q}jobs 900"],
        ["PUBLISH {q}channel a"],
        transaction("ZREM {q}index a", "HDEL {q}unacked a"),  # Celery acknowledges
        [script("RPOP {q}jobs")],
        ["DEL {q}active"],
        ["FLUSHDB"],
    ],
}


def measure(world: World, free_bytes: int, node_ids: Iterable[int] = ()) -> None:
    for node_id in node_ids or world.ids:
        with world.acting(node_id) as node:
            node.on_free_disk(free_bytes)
    world.settle()


def mark(world: World, urgency: Urgency) -> int:
    return world.nodes[1].disk_space.budget.mark_bytes(urgency)


def with_jobs(mode: str) -> tuple[World, Conversation]:
    """Return a cluster with jobs, and a client. In standalone mode, its node does not lead."""
    world = opened(mode=mode)
    world.tick(4)
    leader = world.leader(1)
    client = world.connect(leader if mode == "cluster" else leader % 3 + 1)
    answer(world, client, "RPUSH {q}jobs a b c d e f g h", "XADD {q}stream 1-1 a b")
    answer(world, client, "XGROUP CREATE {q}stream g 0")
    return world, client


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_a_blocking_command_that_was_refused_is_not_executed_later(mode: str) -> None:
    world, client = with_jobs(mode)
    read = "XREADGROUP GROUP g c NOACK BLOCK 1 STREAMS {q}stream >"
    measure(world, mark(world, Urgency.DRAIN) - 1)
    assert answer(world, client, read).startswith(REFUSED)
    measure(world, ROOM)
    world.tick(ANNOUNCED_TICKS)
    assert b"1-1" in answer(world, client, read)


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("short", Urgency)
def test_below_a_mark_its_urgency_and_the_lower_ones_are_refused(mode: str, short: Urgency) -> None:
    world, client = with_jobs(mode)
    measure(world, mark(world, short) - 1)
    for urgency, requests in REQUESTS.items():
        for request in requests:
            before = world.nodes[world.leader(1)].replicas[1].rows.digest
            last = answer(world, client, *request).rpartition(b"+QUEUED\r\n")[2]
            assert last.startswith(REFUSED) == (urgency <= short), request
            assert urgency <= short or not last.startswith(b"-"), request
            if urgency <= short and mode == "cluster":  # a relayed batch has a row of its own
                assert world.nodes[world.leader(1)].replicas[1].rows.digest == before
        if urgency is Urgency.PUSH:
            added = " ".join(f"{{q}}added{it}" for it in ("", "-stream", "-value", "-job", "-id"))
            assert answer(world, client, f"EXISTS {added}") == replies(0)
    measure(world, ROOM)
    assert answer(world, client, "LPUSH {q}added a") == replies(1)


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_a_pipeline_gets_errors_only_for_its_refused_commands(mode: str) -> None:
    world, client = with_jobs(mode)
    measure(world, mark(world, Urgency.PUSH) - 1)
    push, count = (
        script("RPUSH {q}jobs x"),
        encoded(b"EVAL", b"return redis.call('LLEN', KEYS[1])", b"1", b"{q}jobs"),
    )
    found = answer(world, client, "LPOP {q}jobs", "RPUSH {q}jobs x", push, count, "RPOP {q}jobs")
    lines = [it[:8] for it in found.split() if it[:1] in b"-:" or len(it) == 1]
    assert lines == [b"a", b"-MISCONF", b"-MISCONF", b":7", b"h"]


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    "push", [b"RPUSH {q}new a", b"EVAL return(redis.call('RPUSH',KEYS[1],1)) 1 {q}new"]
)
def test_a_refused_request_leaves_its_token_unused(mode: str, push: bytes) -> None:
    world, client = with_jobs(mode)
    request = encoded(b"ERAFT.ONCE", b"{q}new", b"token", *push.split())
    measure(world, mark(world, Urgency.PUSH) - 1)
    assert answer(world, client, request).startswith(REFUSED)
    measure(world, ROOM)
    assert answer(world, client, request, request) == replies(1, 1)


@pytest.mark.slow
def test_no_other_front_sees_a_refused_push_behind_a_script_that_only_reads() -> None:
    world, producer = with_jobs("standalone")
    leader = world.leader(1)
    worker = world.connect(world.others(leader, producer.node_id)[0])
    measure(world, mark(world, Urgency.PUSH) - 1)
    kept = {it.node_id: intercept(world, it.node_id, frames.RELAY) for it in (producer, worker)}
    producer.ask(script("LLEN {q}new") + script("RPUSH {q}new job"))
    worker.ask("EVAL \"return redis.call('RPOP', KEYS[1])\" 1 {q}new")
    with world.acting(leader):  # both arrive before the next entry
        for front, sent in kept.items():
            release(world, front)
            world.inbounds[leader].take(front, frames.RELAY, sent[0][1])
    assert REFUSED in answer(world, producer)
    assert answer(world, worker) == replies(None)


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_a_retry_goes_on_while_its_producer_is_refused_and_counted(mode: str) -> None:
    world, client = with_jobs(mode)
    new, retry = (encoded(b"LPUSH", b"celery", celery(retries=it)) for it in (0, 1))
    measure(world, mark(world, Urgency.TRANSACTION) - 1)
    assert answer(world, client, new).startswith(REFUSED)
    assert answer(world, client, retry) == replies(1)
    measure(world, mark(world, Urgency.EXCHANGE) - 1)
    assert answer(world, client, retry, retry).count(REFUSED) == 2
    refused = world.nodes[world.leader(1)].disk_space.refused
    assert refused == {"producer": 1, "worker": 2, "other": 0}


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_refusals_are_counted_while_the_disks_take_nothing_at_all(mode: str) -> None:
    world, client = with_jobs(mode)
    new, retry = (encoded(b"LPUSH", b"celery", celery(retries=it)) for it in (0, 1))
    measure(world, 1)
    assert answer(world, client, new, retry, script("LPUSH {q} a")).count(REFUSED) == 3
    refused = world.nodes[world.leader(1)].disk_space.refused
    assert refused == {"producer": 1, "worker": 1, "other": 1}


def test_only_moves_of_elements_differ_from_the_denyoom_flag_of_redis() -> None:
    writes = {name: spec for name, spec in ALL_COMMANDS.items() if spec.kind is Kind.WRITE}
    growing = {name for name in writes if urgency_of([name]) is not Urgency.DRAIN}
    flagged = {name for name, spec in writes.items() if "denyoom" in spec.flags}
    assert growing ^ flagged == {b"LMOVE", b"BLMOVE", b"RPOPLPUSH", b"BRPOPLPUSH"}


@pytest.mark.ci
@pytest.mark.parametrize("mode", MODES)
def test_copies_of_large_elements_leave_the_reserve_alone(mode: str) -> None:
    world, client = with_jobs(mode)
    job = bytes(world.nodes[1].disk_space.budget.unit_bytes + 1)
    answer(world, client, encoded(b"RPUSH", b"{q}large", job))
    measure(world, mark(world, Urgency.DRAIN) + 2 * len(job))
    world.tick(ANNOUNCED_TICKS)
    for take in ("RPOP {q}large", "BLMOVE {q}large {q}active RIGHT LEFT 0"):
        assert answer(world, client, take).startswith(REFUSED)
    assert answer(world, client, "LTRIM {q}large 0 9", "RPOP {q}jobs") == b"+OK\r\n" + replies(b"h")
    measure(world, mark(world, Urgency.DRAIN) + 3 * len(job))
    world.until(lambda: job in answer(world, client, "RPOP {q}large"))


@pytest.mark.ci
@pytest.mark.parametrize("mode", MODES)
def test_the_writes_of_a_transaction_need_room_together_on_a_quorum(mode: str) -> None:
    world, client = with_jobs(mode)
    job, first, second = bytes(5 * limits.MIB), *world.others(world.leader(1))
    answer(world, client, *[encoded(b"RPUSH", b"{q}large", job)] * 2)
    pops = transaction("RPOP {q}large", "RPOP {q}large")
    measure(world, mark(world, Urgency.PUSH) - 1)
    measure(world, mark(world, Urgency.DRAIN) + 3 * len(job), [first, second])
    world.tick(ANNOUNCED_TICKS)
    assert REFUSED in answer(world, client, *pops)[:100]
    measure(world, mark(world, Urgency.PUSH) - 1, [second])
    world.tick(ANNOUNCED_TICKS)
    assert answer(world, client, *pops).count(job) == 2


@pytest.mark.slow
def test_a_node_that_owes_more_than_is_free_takes_no_large_write() -> None:
    world = opened(nodes=1)
    client = world.connect(1)
    answer(world, client, encoded(b"RPUSH", b"q", bytes(9 * limits.MIB)))
    with world.acting(1) as node:
        node.on_free_disk(mark(world, Urgency.PUSH), -ROOM)
    world.tick(2)
    assert answer(world, client, "RPOP q").startswith(REFUSED)
    assert node.replicas[1].rows.budget_bytes == limits.MIN_BUDGET_BYTES


@pytest.mark.slow
def test_large_pushes_that_wait_for_an_entry_are_refused_once_the_disks_are_full() -> None:
    world, worker = with_jobs("cluster")
    leader, job = world.leader(1), bytes(limits.EXPENSIVE_WRITE_BYTES // 2 + 1)
    producers = [world.connect(leader) for _ in range(3)]
    for producer in producers:
        producer.send(encoded(b"RPUSH", b"{q}large", job))
    expensive = world.nodes[leader].replicas[1].expensive
    while len(expensive.waiting) != 2:
        world.step()
    measure(world, mark(world, Urgency.PUSH) - 1)
    assert [it.received.startswith(REFUSED) for it in producers] == [False, True, True]
    assert answer(world, worker, "LLEN {q}large") == replies(1)


def test_entries_and_rows_count_as_unstored_until_the_store_has_them() -> None:
    world = opened(nodes=1)
    replica, value = world.nodes[1].replicas[1], bytes(64 * limits.KIB)
    world.connect(1).send(encoded(b"SET", b"k", value))
    while replica.entries.last_index == replica.applied:
        world.step()
    assert replica.unstored_bytes // len(value) == 1
    world.settle()
    assert replica.unstored_bytes // len(value) == 1
    world.tick(limits.WRITE_BEHIND_TICKS + 1)
    assert replica.unstored_bytes < len(value)


def test_pushes_go_on_while_a_quorum_has_room_for_them() -> None:
    world, client = with_jobs("cluster")
    leader = world.leader(1)
    first, second = (it for it in world.ids if it != leader)
    short_bytes = mark(world, Urgency.PUSH) - 1
    measure(world, short_bytes, [first])
    assert answer(world, client, "LPUSH {q}new a") == replies(1)
    measure(world, short_bytes, [second])
    assert b"group 1 has no quorum with free disk space" in answer(world, client, "LPUSH {q}new a")
    assert answer(world, client, "RPOP {q}new") == replies(b"a")
    measure(world, ROOM, [first, second])
    measure(world, short_bytes, [leader])
    assert answer(world, client, "LPUSH {q}new a") == replies(1)


def test_writes_resume_a_little_above_their_mark_and_compactions_stop_none() -> None:
    world = opened(nodes=1)
    space, push_bytes = world.nodes[1].disk_space, mark(world, Urgency.PUSH)
    steps = (push_bytes, push_bytes - 1, push_bytes, space.budget.move_mark_bytes)
    assert [space.measure(it, it) for it in steps] == [False, True, False, True]
    borrowed_bytes = space.budget.compaction_bytes
    assert not space.measure(push_bytes - borrowed_bytes, push_bytes)
    assert space.measure(space.budget.reserve_bytes - 1, push_bytes)
    assert space.full


@pytest.mark.slow
def test_a_short_disk_is_a_warning_and_keeps_its_node_ready_for_workers() -> None:
    world, _ = with_jobs("standalone")
    measure(world, mark(world, Urgency.EXCHANGE) - 1)
    for node in world.nodes.values():
        assert health.unready_reasons(node) == []
        assert "pops and deletions go on" in health.warnings(node)[0]


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_keys_expire_on_short_disks(mode: str) -> None:
    world, client = with_jobs(mode)
    measure(world, mark(world, Urgency.EXCHANGE) - 1)
    assert answer(world, client, "PEXPIRE {q}jobs 50", "PEXPIRE {q}stream 50") == replies(1, 1)
    world.tick(20)
    assert answer(world, world.connect(world.leader(1)), "DBSIZE") == replies(0)


@pytest.mark.slow
def test_the_log_gives_way_though_nobody_writes_and_is_intact_after_a_crash() -> None:
    segment_bytes = 16 * limits.KIB
    world = opened(nodes=1, conditions=Conditions(segment_bytes=segment_bytes))
    client, log = world.connect(1), world.nodes[1].log
    for number in range(60):
        answer(world, client, f"SET k {number}{'v' * 8000}")
    assert log.size_bytes > 25 * segment_bytes
    for _ in range(6):
        measure(world, mark(world, Urgency.PUSH))
        world.tick(2)
    assert log.size_bytes <= 6 * segment_bytes
    position = log.position
    measure(world, mark(world, Urgency.PUSH))
    world.tick(2)
    assert log.position == position, "a log that is small enough is left alone"
    world.crash(1)
    world.start(1)
    world.until(lambda: world.ready(1))
    assert answer(world, world.connect(1), "GETRANGE k 0 2") == replies(b"59v")


def test_the_space_that_the_log_has_counts_as_room_for_it() -> None:
    world = opened(nodes=1, conditions=Conditions(segment_bytes=16 * limits.KIB))
    log, budget = world.nodes[1].log, world.nodes[1].disk_space.budget
    answer(world, world.connect(1), encoded(b"SET", b"k", bytes(8 * budget.segment_bytes)))
    measure(world, budget.move_mark_bytes + limits.UNRETAINED_SEGMENTS * budget.segment_bytes)
    assert log.retention_bytes == log.size_bytes


@pytest.mark.parametrize("disk_bytes", [limits.SMALL_DISK_BYTES, GIB, 3 * GIB, 8 * GIB, 1 << 40])
def test_log_compactions_and_marks_fit_the_disk_together(disk_bytes: int) -> None:
    budget = DiskBudget.of(NodeOptions(""), disk_bytes)
    min_bytes = budget.retained_bytes(0)
    log_bytes = min_bytes + limits.UNRETAINED_SEGMENTS * budget.segment_bytes
    assert budget.retained_bytes(budget.mark_bytes(Urgency.PUSH) + log_bytes) == min_bytes
    assert budget.retained_bytes(disk_bytes) == budget.retention_bytes
    assert budget.mark_bytes(Urgency.EXCHANGE) >= budget.reserve_bytes + budget.compaction_bytes
    assert budget.mark_bytes(Urgency.PUSH) + log_bytes < 0.3 * disk_bytes
    assert budget.needed_bytes <= disk_bytes
    free_bytes = budget.mark_bytes(Urgency.PUSH)
    assert free_bytes - budget.copy_bytes(free_bytes) == budget.mark_bytes(Urgency.TRANSACTION)


def test_only_the_settings_at_their_defaults_shrink_with_the_disk() -> None:
    sizes = [it * limits.MIB for it in (1, 8, 128, 32)]
    assert DiskBudget.of(NodeOptions(""), GIB) == DiskBudget(*sizes)
    options = NodeOptions(
        "", segment_size_bytes=1 << 20, log_retention_bytes=5, free_disk_bytes=GIB
    )
    budget = DiskBudget.of(options, GIB)
    assert budget == DiskBudget(limits.MIB, 1 << 20, 5, GIB)
    assert budget.needed_bytes > GIB


def test_a_lasting_stall_is_an_ailment_with_its_cause(caplog: pytest.LogCaptureFixture) -> None:
    world = opened(nodes=1)
    node, store = world.nodes[1], world.disks[1].store
    store.stalls = True
    answer(world, world.connect(1), "SET a 1")
    stall_ticks = round(limits.STORE_STALL_S / limits.TICK_S)
    world.tick(stall_ticks - 1)
    assert health.faults(node) == []
    world.tick(limits.WRITE_BEHIND_TICKS + 2)
    (fault,) = health.faults(node)
    assert fault.code is Code.STORE_STALLED
    assert fault.endswith("the simulated store stalls")
    assert node_reports.of_node(node, None, None).ailments == (fault,)
    assert node_status.of_node(node, {})["store_stalled"] == fault
    assert caplog.messages.count(fault) == 1
    store.stalls = False
    world.tick(2)
    assert health.faults(node) == []


def test_a_footprint_has_the_bound_of_a_reply() -> None:
    max_bytes = limits.ELEMENTS_REPLY_BYTES
    assert footprint([b"RPOP", b"q"], lambda _: 9 * max_bytes) == len(b"RPOPq") + 2 * max_bytes
