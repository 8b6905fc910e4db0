"""Calls that wait: their lines, their guards and their timeouts."""

import asyncio
from contextvars import Context

import pytest

from eraft.objects import Dict, Queue, read, write
from tests.objects.in_memory import InMemory, settle


class Door(Dict):
    @read
    def until_open(self, timeout_s=None):
        if "open" not in self.state:
            self.wait(timeout_s=timeout_s)


class Account(Dict):
    @write
    def withdraw(self, deadline):
        if "money" not in self.state:
            self.wait(timeout_s=deadline - self.now)


@pytest.fixture
def pass_time(monkeypatch):
    """Put the clocks of the loop and of the group forward, and let the waiting calls look again."""

    async def put_forward(member, duration_s):
        await settle()
        loop = asyncio.get_running_loop()
        later_s = loop.time() + duration_s
        monkeypatch.setattr(loop, "time", lambda: later_s)
        member.pass_time(duration_s)
        member._route.wake_all()
        await settle()

    return put_forward


def unguarded(call):
    return asyncio.create_task(call, context=Context())


def has_timed_out(task):
    return task.done() and isinstance(task.exception(), TimeoutError)


async def test_a_call_does_not_wait_behind_one_whose_argument_only_looks_like_a_timeout():
    class Gate(Dict):
        @write
        def enter(self, timeout_s):
            if timeout_s > self.state.get("waited_s", 0):
                self.wait()

    member = InMemory(Gate)
    gate = Gate(member, "name")
    late = await member.waiting(gate.enter.aio(30))
    early = await member.waiting(gate.enter.aio(1))
    await gate.set.aio("waited_s", 2)
    await settle()
    assert (early.done(), late.done()) == (True, False)
    late.cancel()


@pytest.mark.parametrize("steps", range(1, 20))
async def test_a_guard_that_ends_holds_up_its_call_no_longer(steps):
    member = InMemory(Door)
    queue = Queue(member, "jobs")
    with Door(member, "name").until_open.guard():
        worker = asyncio.create_task(queue.get.aio())
        for _ in range(steps):  # The block ends at each stage of the call, up to its sleep.
            await asyncio.sleep(0)
    await settle()
    await queue.put.aio("job")
    await settle()
    assert worker.done()
    assert worker.result() == "job"


async def test_a_call_has_its_own_timeout_once_its_guard_lets_it_pass():
    member = InMemory(Door)
    door = Door(member, "name")
    with door.until_open.guard():
        worker = await member.waiting(Queue(member, "jobs").get.aio(timeout_s=0))
        await unguarded(door.set.aio("open", True))
        await settle()
        assert worker.done()
    with pytest.raises(TimeoutError, match="waited for 0 s"):
        worker.result()


async def test_a_call_keeps_its_timeout_when_its_guard_begins_to_wait(pass_time):
    member = InMemory(Door)
    door = Door(member, "name")
    await door.set.aio("open", True)
    with door.until_open.guard():
        worker = await member.waiting(Queue(member, "jobs").get.aio(timeout_s=1000))
        await unguarded(door.pop.aio("open"))
        await pass_time(member, 2000)
        assert worker.done()
    with pytest.raises(TimeoutError, match="waited for 1000 s"):
        worker.result()


async def test_a_timeout_that_is_the_rest_until_a_deadline_does_not_shrink(pass_time):
    member = InMemory(Account)
    account = Account(member, "name")
    customer = await member.waiting(account.withdraw.aio(member.clock_ms / 1000 + 1000))
    await pass_time(member, 600)
    await account.set.aio("letter", 1)
    await settle()
    await account.set.aio("money", 1)
    assert await customer is None


async def test_a_call_does_not_keep_the_timeout_of_a_guard_that_has_ended(pass_time):
    member = InMemory(Door)
    queue = Queue(member, "jobs")
    with Door(member, "name").until_open.guard(1000):
        worker = await member.waiting(queue.get.aio())
    await settle()
    await pass_time(member, 2000)
    await queue.put.aio("job")
    assert await worker == "job"


async def test_waiting_calls_share_a_line_whatever_their_timeouts():
    member = InMemory()
    queue = Queue(member, "jobs")
    workers = [await member.waiting(queue.get.aio(100 + it)) for it in range(30)]
    reads = member.reads
    for job, worker in enumerate(workers):
        await queue.put.aio(job)
        assert await worker == job
    assert member.reads - reads < 5 * len(workers)


async def test_the_rest_until_a_deadline_is_not_cut_by_a_guards_wait(pass_time):
    member = InMemory(Account, Door)
    account, door = Account(member, "name"), Door(member, "name")
    with door.until_open.guard():
        customer = await member.waiting(account.withdraw.aio(member.clock_ms / 1000 + 1000))
        await pass_time(member, 600)
        await unguarded(door.set.aio("open", True))
        await pass_time(member, 300)
        assert not customer.done()
        await pass_time(member, 200)
        assert has_timed_out(customer)


async def test_the_rest_until_a_deadline_is_not_cut_by_a_slow_dry_run(pass_time):
    member = InMemory(Account)
    account = Account(member, "name")
    customer = await member.waiting(account.withdraw.aio(member.clock_ms / 1000 + 1000))
    read_replica = member.read
    is_elected = asyncio.Event()

    async def read_after_election(gid, function):
        await is_elected.wait()
        return await read_replica(gid, function)

    member.read = read_after_election
    member._route.wake_all()
    await pass_time(member, 600)
    await account.set.aio("letter", 1)
    is_elected.set()
    await pass_time(member, 300)
    assert not customer.done()
    await pass_time(member, 200)
    assert has_timed_out(customer)


class Shop(Dict):
    @write
    def buy(self, closed_s, sold_out_s):
        if "open" not in self.state:
            self.wait(timeout_s=closed_s)
        if "stock" not in self.state:
            self.wait(timeout_s=sold_out_s)


@pytest.mark.parametrize(
    ("closed_s", "sold_out_s", "ends_s"),
    [(None, 1000, 1500), (9000, 1000, 1500), (1000, None, 1000), (1000, 1000, 1000)],
)
async def test_the_timeout_that_ends_first_holds(pass_time, closed_s, sold_out_s, ends_s):
    member = InMemory(Shop)
    shop = Shop(member, "name")
    customer = await member.waiting(shop.buy.aio(closed_s, sold_out_s))
    await pass_time(member, 500)
    await shop.set.aio("open", True)
    await pass_time(member, ends_s - 600)
    assert not customer.done()
    await pass_time(member, 200)
    assert has_timed_out(customer)


async def test_all_calls_of_a_line_get_the_timeout_of_a_later_wait(pass_time):
    member = InMemory(Shop)
    shop = Shop(member, "name")
    customers = [await member.waiting(shop.buy.aio(None, 1000)) for _ in range(5)]
    await shop.set.aio("open", True)
    await pass_time(member, 1100)
    assert all(map(has_timed_out, customers))


async def test_a_latecomer_gets_the_timeout_that_the_first_call_has_already(pass_time):
    member = InMemory(Shop)
    shop = Shop(member, "name")
    await shop.set.aio("open", True)
    first = await member.waiting(shop.buy.aio(None, 1000))
    await shop.pop.aio("open")
    await settle()
    second = await member.waiting(shop.buy.aio(None, 1000))
    await shop.set.aio("open", True)
    await pass_time(member, 1100)
    assert all(map(has_timed_out, (first, second)))


async def test_a_slow_first_attempt_counts_for_the_timeout(monkeypatch):
    member, loop = InMemory(), asyncio.get_running_loop()
    apply_entry = member.apply
    later_s = loop.time() + 2

    def apply_late(payload):
        monkeypatch.setattr(loop, "time", lambda: later_s)
        return apply_entry(payload)

    member.apply = apply_late
    worker = asyncio.create_task(Queue(member, "jobs").get.aio(timeout_s=1))
    await settle()
    assert has_timed_out(worker)


@pytest.mark.parametrize(("first_s", "second_s"), [(None, 1000), (1000, None)])
async def test_a_guards_timeout_applies_only_while_it_waits(pass_time, first_s, second_s):
    member = InMemory(Door)
    first, second = Door(member, "first"), Door(member, "second")
    with first.until_open.guard(first_s), second.until_open.guard(second_s):
        worker = await member.waiting(Queue(member, "jobs").put.aio("job"))
        await unguarded(first.set.aio("open", True))
        await pass_time(member, 1100)
        assert has_timed_out(worker) == (second_s is not None)
        worker.cancel()


async def test_a_guard_does_not_inherit_the_timeout_of_one_that_has_ended(pass_time):
    member = InMemory(Door)
    first = Door(member, "first").until_open.guard(1000)
    first.__enter__()
    with Door(member, "second").until_open.guard():
        worker = await member.waiting(Queue(member, "jobs").put.aio("job"))
        first.__exit__(None)
        await pass_time(member, 1100)
        assert not worker.done()
        worker.cancel()


async def test_a_wait_that_only_the_real_call_meets_sets_the_timeout(pass_time):
    member = InMemory(Door)
    queue, door = Queue(member, "jobs"), Door(member, "name")
    other = member.peer()
    await Queue(other, "jobs").put.aio("job")
    session = member._route._session
    write_call = session.write

    async def lose_the_job_and_close_the_door(request):
        await unguarded(Queue(other, "jobs").get.aio())
        outcome = await write_call(request)
        await unguarded(Door(other, "name").pop.aio("open"))
        return outcome

    with door.until_open.guard():
        worker = await member.waiting(queue.get.aio(timeout_s=1000))
        session.write = lose_the_job_and_close_the_door
        await Door(other, "name").set.aio("open", True)
        await pass_time(member, 1100)
        assert has_timed_out(worker)


async def test_a_call_looks_again_if_its_time_ends_during_a_dry_run(monkeypatch):
    member, loop = InMemory(), asyncio.get_running_loop()
    queue = Queue(member, "jobs")
    read_replica = member.read
    later_s = loop.time() + 2000

    async def slow_read(gid, function):
        member.read = read_replica
        run = await read_replica(gid, function)
        await queue.put.aio("job")
        monkeypatch.setattr(loop, "time", lambda: later_s)
        return run

    member.read = slow_read
    assert await queue.get.aio(timeout_s=1000) == "job"


async def test_a_timeout_of_zero_makes_no_dry_run():
    member = InMemory()
    with pytest.raises(TimeoutError):
        await Queue(member, "jobs").get.aio(timeout_s=0)
    assert member.reads == 0


async def test_an_ended_guard_cannot_time_out_a_call_that_has_not_looked_since(monkeypatch):
    member, loop = InMemory(Door), asyncio.get_running_loop()
    with Door(member, "name").until_open.guard(1000):
        worker = await member.waiting(Queue(member, "jobs").get.aio())
    later_s = loop.time() + 2000
    monkeypatch.setattr(loop, "time", lambda: later_s)
    await settle()
    assert not worker.done()
    worker.cancel()


async def test_a_call_whose_guard_has_ended_is_not_behind_a_guarded_one():
    member = InMemory(Door)
    queue, door = Queue(member, "jobs"), Door(member, "name")

    async def guarded():
        with door.until_open.guard():
            await queue.get.aio()

    first = await member.waiting(guarded())
    with door.until_open.guard():
        second = await member.waiting(queue.get.aio())
    await settle()
    await queue.put.aio("job")
    await settle()
    assert second.done()
    first.cancel()


async def test_a_block_may_end_in_another_thread():
    member, loop = InMemory(Door), asyncio.get_running_loop()
    loop.set_debug(True)  # The loop then refuses calls from other threads.

    def block():
        with Door(member, "name").until_open.guard():
            call = member.waiting(Queue(member, "jobs").put.aio("job"))
            return asyncio.run_coroutine_threadsafe(call, loop).result()

    worker = await asyncio.to_thread(block)
    await settle()
    assert worker.done()


async def test_a_guard_forgets_a_call_that_has_ended():
    member = InMemory(Door)
    guard = Door(member, "name").until_open.guard()
    with guard:
        worker = await member.waiting(Queue(member, "jobs").get.aio())
        worker.cancel()
        await settle()
        assert not guard._wakeups
