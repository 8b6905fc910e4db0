"""The ready-made types, and with them the waits and the guards."""

import asyncio
from math import inf, nan

import pytest

from eraft.errors import NotLeader
from eraft.objects import Counter, Dict, Lock, LockLost, Queue, layout, write
from eraft.objects.client import Tenure, tenure
from tests.objects.in_memory import REFUSED, InMemory, settle


async def test_a_dict_has_the_operations_of_a_dict():
    table = Dict(InMemory(), "table")
    await table.update.aio({"b": [2], "a": 1, "none": None})
    assert await table.get.aio("b") == [2]
    assert await table.get.aio("c", 3) == 3
    assert await table.get.aio("none", 3) is None
    assert await table.contains.aio("none")
    assert not await table.contains.aio("c")
    assert [await table.setdefault.aio(it, 3) for it in "ac"] == [1, 3]
    assert await table.items.aio("b", limit=2) == [("b", [2]), ("c", 3)]
    assert [await table.compare_and_set.aio("d", None, it) for it in (4, 5)] == [True, False]
    assert await table.compare_and_set.aio("d", 4, 6)
    assert [await table.pop.aio("d", "gone") for _ in range(2)] == [6, "gone"]
    assert await table.size.aio() == 4
    await table.clear.aio()
    assert await table.keys.aio() == []


async def test_a_large_dict_is_cleared_as_a_range_which_wakes_its_waiters():
    member = InMemory()
    table, neighbour = Dict(member, "table"), Dict(member, "tablf")
    for it in (table, neighbour):
        await it.update.aio(dict.fromkeys(range(1000), 1))
    member.rows.write()
    waiting = await member.waiting(table.wait_for_change.aio(5, 1))
    await table.clear.aio()
    assert member.rows.pending < 10
    assert await waiting is None
    assert [await it.size.aio() for it in (table, neighbour)] == [0, 1000]
    assert len(member.keys(layout.ITEMS)) == 1000


async def test_a_wait_costs_nothing_until_its_own_key_changes():
    member = InMemory()
    table = Dict(member, "table")
    waiting = await member.waiting(table.wait_for_change.aio("a", None))
    reads = member.reads
    await table.set.aio("b", 1)
    await Dict(member, "other").set.aio("a", 1)
    await settle()
    assert (member.reads, waiting.done()) == (reads, False)
    await table.set.aio("a", 2)
    assert await waiting == 2
    assert await table.wait_for_change.aio("a", 1) == 2
    await settle()
    assert not member.machines.has_waiters
    assert not member.machines.watchers._by_key


async def test_a_wait_ends_with_its_timeout_even_while_other_changes_go_on():
    member = InMemory()
    queue = Queue(member, "jobs")
    getting = await member.waiting(queue.get.aio(timeout_s=0.05))
    while not getting.done():
        await queue.put.aio("later", delay_s=3600)
    with pytest.raises(TimeoutError, match="waited for 0.05 s"):
        await getting
    with pytest.raises(TimeoutError):
        await Counter(member, "idle").wait_for_change.aio(0, timeout_s=0)


async def test_a_timeout_does_not_begin_again_when_a_call_is_repeated():
    queue = Queue(InMemory(), "jobs")
    await queue.put.aio("never due, as the group's clock stands still", delay_s=0.01)
    with pytest.raises(TimeoutError, match="waited for 0.1 s"):
        await queue.get.aio(timeout_s=0.1)


async def test_a_cancelled_wait_leaves_nothing_behind_and_takes_no_item():
    member = InMemory()
    queue = Queue(member, "jobs")
    (await member.waiting(queue.get.aio())).cancel()
    await settle()
    assert not member.machines.has_waiters
    await queue.put.aio("job")
    assert await queue.size.aio() == 1


async def test_a_wait_looks_again_when_a_snapshot_has_replaced_the_rows():
    member = InMemory()
    counter = Counter(member, "visits")
    waiting = await member.waiting(counter.wait_for_change.aio(0))
    leader = InMemory()
    await Counter(leader, "visits").add.aio(5)
    member.machine = member.machines(1, leader.rows)
    member.machines.on_closed()
    assert await waiting == 5


async def test_a_counter_takes_only_integers():
    counter = Counter(InMemory(), "visits")
    assert [await counter.add.aio(it) for it in (2**70, -(2**70) - 1)] == [2**70, -1]
    with pytest.raises(TypeError, match="takes an int"):
        await counter.add.aio(0.5)


async def test_a_queue_gives_its_items_in_the_order_of_their_times():
    member = InMemory()
    queue = Queue(member, "jobs")
    for item, delay_s in (("late", 2), ("first", 0), ("second", 0), ("soon", 1)):
        await queue.put.aio(item, delay_s)
    assert [await queue.get.aio() for _ in range(2)] == ["first", "second"]
    member.pass_time(0.999)
    with pytest.raises(TimeoutError):
        await queue.get.aio(timeout_s=0)
    await queue.put.aio("third")
    member.pass_time(5)
    assert [await queue.get.aio() for _ in range(3)] == ["third", "soon", "late"]
    assert await queue.size.aio() == 0


async def test_each_item_wakes_one_of_the_waiting_consumers():
    member = InMemory()
    queue = Queue(member, "jobs")
    consumers = [await member.waiting(queue.get.aio()) for _ in range(3)]
    for item in "ab":
        await queue.put.aio(item)
        await settle()
    assert sorted(it.result() for it in consumers if it.done()) == ["a", "b"]
    entries = len(member.log)
    await queue.put.aio("not due", delay_s=3600)
    await settle()
    assert len(member.log) == entries + 1
    await queue.put.aio("c")
    assert sorted(await asyncio.gather(*consumers)) == ["a", "b", "c"]


async def test_an_item_costs_the_same_however_many_consumers_wait():
    member = InMemory()
    queue = Queue(member, "jobs")
    consumers = [await member.waiting(queue.get.aio()) for _ in range(30)]
    consumers.pop(0).cancel()
    consumers.pop(1).cancel()
    await settle()
    reads = member.reads
    for item in range(3):
        await queue.put.aio(item)
        assert await consumers.pop(0) == item
        await settle()
    assert member.reads - reads == 3 * 3
    await asyncio.gather(*(queue.put.aio(it) for it in range(len(consumers))))
    entries = len(member.log)
    assert await asyncio.gather(*consumers) == [*range(len(consumers))]
    assert len(member.log) - entries <= 6


async def test_a_consumer_behind_others_has_its_own_timeout():
    member = InMemory()
    queue = Queue(member, "jobs")
    calls = [queue.get.aio(timeout_s=0.02) for _ in range(3)]
    errors = await asyncio.gather(*calls, return_exceptions=True)
    assert [*map(type, errors)] == [TimeoutError] * 3
    assert not member._route._lines._lines


async def test_a_subclass_of_queue_can_use_the_state():
    class Once(Queue):
        @write
        def add(self, name):
            self.state[name] = True
            self.put(name)

    queue = Once(InMemory(Once), "jobs")
    await queue.add.aio("queued")
    assert await queue.size.aio() == 1
    assert await queue.get.aio() == "queued"
    assert await queue.size.aio() == 0


async def test_a_consumer_gets_a_delayed_item_without_any_other_change():
    member = InMemory()
    queue = Queue(member, "jobs")
    await queue.put.aio("job", delay_s=0.02)
    getting = await member.waiting(queue.get.aio())
    member.pass_time(0.02)
    assert await getting == "job"


async def test_a_claimed_item_comes_back_unless_it_is_acknowledged():
    member = InMemory()
    queue = Queue(member, "jobs")
    await asyncio.gather(queue.put.aio("done"), queue.put.aio("dropped"))
    (done, _), (dropped, _) = [await queue.claim.aio(lease_s=10) for _ in range(2)]
    assert await queue.size.aio() == 2
    member.pass_time(9.999)
    with pytest.raises(TimeoutError):
        await queue.claim.aio(10, timeout_s=0)
    member.pass_time(1)
    await queue.put.aio("newer")
    assert await queue.ack.aio([*done])  # late, and as JSON would return it
    again, item = await queue.claim.aio(10)
    assert item == "dropped"
    assert [await queue.ack.aio(it) for it in (dropped, again, again)] == [False, True, False]
    assert await queue.get.aio() == "newer"
    assert await queue.size.aio() == 0


async def test_a_claimed_item_does_not_hold_up_a_newer_one():
    queue = Queue(InMemory(), "jobs")
    await queue.put.aio("claimed")
    await queue.claim.aio(lease_s=10)
    await queue.put.aio("newer")
    assert await queue.get.aio(timeout_s=0) == "newer"


@pytest.mark.parametrize("seconds", [-1, nan, inf])
async def test_a_queue_refuses_wrong_times_and_keeps_its_items(seconds):
    queue = Queue(InMemory(), "jobs")
    await queue.put.aio("job")
    for call in (queue.put.aio("other", seconds), queue.claim.aio(seconds)):
        with pytest.raises(ValueError, match="_s` must be finite"):
            await call
    with pytest.raises(TypeError, match="not a receipt"):
        await queue.ack.aio("queued")
    assert await queue.get.aio() == "job"


async def test_a_lock_passes_on_only_after_its_lease_and_with_a_higher_token():
    member = InMemory()
    lock = Lock(member, "door")
    first = await lock.try_acquire.aio(lease_s=10)
    member.pass_time(9)
    await lock.renew.aio(first)
    member.pass_time(9.999)
    assert await lock.try_acquire.aio(10) is None
    member.pass_time(3600)
    await lock.check.aio(first)  # nobody has taken it
    second = await lock.try_acquire.aio(10)
    assert second > first
    for call in (lock.check, lock.renew, lock.release):
        with pytest.raises(LockLost):
            await call.aio(first)
    await lock.release.aio(second)
    assert not member.keys(layout.ITEMS)
    assert await lock.try_acquire.aio(10) > second


async def test_a_released_token_is_refused_before_the_next_waiter_has_moved_up():
    lock = Lock(InMemory(), "door")
    token = await lock.try_acquire.aio(lease_s=10)
    await lock._join.aio(10)
    await lock.release.aio(token)
    for call in (lock.check, lock.renew, lock.release):
        with pytest.raises(LockLost):
            await call.aio(token)


async def test_waiters_get_a_lock_in_their_order_even_if_one_gives_up():
    member = InMemory()
    lock, order = Lock(member, "door"), []

    async def visit(name):
        async with lock.hold():
            order.append(name)

    async with lock.hold() as token:
        visits = [await member.waiting(visit(it)) for it in "abcd"]
        visits[1].cancel()
        with pytest.raises(TimeoutError):
            await lock.hold(timeout_s=0).__aenter__()
        await settle()
        await lock.check.aio(token)
        with pytest.raises(LockLost, match="does not hold"):
            await lock.check.aio(token + 1)
        assert not order
    await asyncio.wait(visits)
    assert order == ["a", "c", "d"]
    assert not member.keys(layout.ITEMS)


async def test_the_calls_of_a_holder_that_has_lost_its_lock_are_refused():
    member = InMemory()
    table, other = Dict(member, "table"), Lock(member.peer(), "door")
    async with Lock(member, "door").hold(lease_s=1000):
        await table.set.aio("key", "mine")
        member.pass_time(1000)
        theirs = await other.try_acquire.aio(10)
        for call in (table.set.aio("key", "stale"), table.get.aio("key")):
            with pytest.raises(LockLost):
                await call
    assert await table.get.aio("key") == "mine"
    await other.check.aio(theirs)


async def test_an_inner_lock_is_released_although_the_outer_one_is_lost():
    member = InMemory()
    async with Lock(member, "outer").hold(lease_s=1000), Lock(member, "inner").hold(lease_s=9000):
        member.pass_time(1000)
        assert await Lock(member.peer(), "outer").try_acquire.aio(10)
    assert await Lock(member, "inner").try_acquire.aio(10)


async def test_a_task_that_outlives_a_lock_is_no_longer_guarded():
    member, may_add = InMemory(), asyncio.Event()

    async def add_later():
        await may_add.wait()
        return await Counter(member, "visits").add.aio()

    async with Lock(member, "door").hold():
        adding = asyncio.create_task(add_later())
        getting = await member.waiting(Queue(member, "jobs").get.aio())
    may_add.set()
    assert await adding == 1
    await Queue(member, "jobs").put.aio("job")
    assert await getting == "job"


async def test_a_task_stays_guarded_if_its_block_ends_with_an_exception():
    member, may_add = InMemory(), asyncio.Event()

    async def add_later():
        await may_add.wait()
        await Counter(member, "visits").add.aio()

    with pytest.raises(LookupError):
        async with Lock(member, "door").hold():
            adding = asyncio.create_task(add_later())
            raise LookupError
    may_add.set()
    with pytest.raises(LockLost):
        await adding
    assert await Counter(member, "visits").add.aio() == 1


async def test_a_generator_that_is_closed_by_another_task_leaves_no_guard():
    member = InMemory()

    async def generate():
        async with Lock(member, "door").hold():
            yield

    generator = generate()
    await anext(generator)
    await asyncio.ensure_future(generator.aclose())
    assert await Lock(member, "door").try_acquire.aio(10)


async def test_the_thread_of_a_former_leader_gets_no_lock():
    tenure.set(Tenure(is_over=True))
    with pytest.raises(NotLeader):
        await Lock(InMemory(), "door").hold().__aenter__()


@pytest.mark.parametrize("steps", range(12))
async def test_a_hold_that_is_cancelled_at_any_step_leaves_no_claim(steps):
    member = InMemory()
    await Counter(member, "visits").add.aio(0)

    async def stay():
        async with Lock(member, "door").hold():
            pass

    staying = asyncio.create_task(stay())
    for _ in range(steps):
        await asyncio.sleep(0)
    staying.cancel()
    await settle()
    assert await Lock(member, "door").try_acquire.aio(10)


async def test_a_hold_whose_caller_misses_the_token_releases_the_lock(monkeypatch):
    member = InMemory()
    bridge = member._route.bridge
    run_async = bridge.run_async

    async def cancelled_on_its_way(start):
        monkeypatch.undo()
        await run_async(start)
        raise asyncio.CancelledError

    monkeypatch.setattr(bridge, "run_async", cancelled_on_its_way)
    with pytest.raises(asyncio.CancelledError):
        await Lock(member, "door").hold().__aenter__()
    await settle()
    assert await Lock(member, "door").try_acquire.aio(10)


async def test_a_wait_for_an_inner_lock_ends_when_the_outer_one_is_lost():
    member = InMemory()
    await Lock(member, "inner").try_acquire.aio(9000)
    thief = member.peer()
    async with Lock(member, "outer").hold(lease_s=1000):
        entering = await member.waiting(Lock(member, "inner").hold(9000).__aenter__())
        member.pass_time(1000)
        await Lock(thief, "outer").try_acquire.aio(10)
        with pytest.raises(LockLost, match="outer"):
            await entering


async def test_no_lease_is_renewed_after_its_member_has_stopped():
    member = InMemory()
    async with Lock(member, "door").hold():
        member._route.stop("stopped")
        await member._route.bridge.close()
    await settle()
    assert not member._route.bridge._tasks


async def test_a_holder_renews_its_lease():
    member = InMemory()
    async with Lock(member, "door").hold(lease_s=0.03):
        member.pass_time(1)
        entries = len(member.log)
        while len(member.log) == entries:
            await asyncio.sleep(0.001)
        assert await Lock(member.peer(), "door").try_acquire.aio(10) is None


async def test_a_holder_renews_its_lease_again_after_an_outage():
    member = InMemory()
    async with Lock(member, "door").hold(lease_s=0.03):
        member.faults.append(REFUSED)
        while member.faults:
            await asyncio.sleep(0)
        member.pass_timeout()
        member.pass_time(1)
        entries = len(member.log)
        while len(member.log) == entries:
            await asyncio.sleep(0.001)
        assert await Lock(member.peer(), "door").try_acquire.aio(10) is None


async def test_a_waiter_whose_claim_has_expired_gets_in_line_again():
    member = InMemory()
    lock = Lock(member, "door")
    await lock.try_acquire.aio(lease_s=1000)
    hold = lock.hold(lease_s=1000)
    entering = await member.waiting(hold.__aenter__())
    member.pass_time(1000)
    overtaking = await lock.try_acquire.aio(lease_s=1000)
    await settle()
    assert not entering.done()
    await lock.release.aio(overtaking)
    assert await entering > overtaking
    await hold.__aexit__(None, None, None)


async def test_the_effect_of_logged_calls_never_changes():
    member = InMemory()
    table, queue, lock = Dict(member, "d"), Queue(member, "q"), Lock(member, "l")
    await Counter(member, "c").add.aio(2)
    await table.update.aio({"a": 1, (2, b"b"): [2.5], "gone": None})
    await table.setdefault.aio("c", (1,))
    await table.compare_and_set.aio("a", 1, 2)
    await table.pop.aio("gone")
    for item in "abc":
        await queue.put.aio(item, 0)
    await queue.get.aio()
    await queue.ack.aio((await queue.claim.aio(1))[0])
    await queue.claim.aio(1)
    async with lock.hold():
        assert await lock.try_acquire.aio(1) is None
        await table.set.aio("d", 4)
    await lock.renew.aio(await lock.try_acquire.aio(1))
    member.pass_time(3600)
    await Dict(member.peer(), "d").clear.aio()
    assert member.rows.digest == 235407153
    _, first_batch = member.log[1]
    call = b"\x96\xaderaft.Counter\xa1c\xa3add\x91\x02\x80\x90"
    assert first_batch == b"\x94\xaferaft.objects/1\xc4\x010\x01\x91\xc4\x19" + call
