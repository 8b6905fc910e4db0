"""A call is repeated until its outcome is known, and takes effect once."""

import asyncio
import errno
import json
from itertools import repeat

import pytest

from eraft import limits
from eraft.errors import MemberRemoved, NotApplied, OutcomeUnknown, Overloaded
from eraft.objects import Counter, Queue, Replicated, layout, session, write
from tests.cli.local import WAIT_S
from tests.objects.in_memory import LOST_REPLY, LOST_REQUEST, REFUSED, InMemory, settle

SESSION_S = limits.OBJECT_SESSION_MS / 1000


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(session, "RETRY_PAUSE_S", 0)


async def opened(*classes, **more):
    member = InMemory(*classes, **more)
    counter = Counter(member, "visits")
    await counter.add.aio(0)
    return member, counter


@pytest.mark.parametrize(
    "faults",
    [
        [LOST_REPLY],
        [LOST_REQUEST],
        [REFUSED, LOST_REPLY, REFUSED, LOST_REQUEST, LOST_REPLY],
        [LOST_REQUEST, REFUSED],
    ],
)
async def test_calls_take_effect_once_and_in_order_whatever_is_lost(faults):
    member, counter = await opened()
    member.faults += faults
    first = asyncio.gather(*(counter.add.aio() for _ in range(3)))
    await asyncio.sleep(0)
    later = asyncio.gather(*(counter.add.aio() for _ in range(300)))
    assert await first + await later == [*range(1, 304)]
    assert await counter.get.aio() == 303
    assert not member.faults


async def test_a_late_copy_of_any_entry_has_no_effect():
    member, counter = await opened()
    for _ in range(3):
        await counter.add.aio()
    batches = [payload for _, payload in member.log[1:]]
    for payload in batches:
        member.apply(payload)
    assert await counter.add.aio(0) == 3
    member.pass_time(SESSION_S)
    await Counter(member.peer(), "other").add.aio()
    assert len(member.keys(layout.SESSIONS)) == len(member.keys(layout.RESULTS)) == 1
    assert [member.apply(payload) for payload in batches] == [None] * len(batches)
    assert await counter.add.aio(0) == 3


async def test_results_are_kept_for_the_whole_time_of_a_session():
    member, counter = await opened()
    await counter.add.aio()
    _, payload = member.log[-1]
    member.pass_time(SESSION_S - 1)
    await Counter(member.peer(), "visits").add.aio()
    assert [it.result() for it in member.apply(payload)] == [1]


async def test_a_repeat_whose_session_has_expired_has_an_unknown_outcome(monkeypatch):
    monkeypatch.setattr(session, "RETRY_PAUSE_S", 0.05)
    member, counter = await opened()
    member.faults.append(LOST_REPLY)
    adding = asyncio.ensure_future(counter.add.aio())
    await settle()
    member.pass_time(SESSION_S)
    await Counter(member.peer(), "other").add.aio()
    with pytest.raises(OutcomeUnknown, match="no longer has its result"):
        await adding
    assert await counter.add.aio() == 2


async def test_an_idle_member_opens_a_new_session_before_it_could_lose_a_result():
    member, counter = await opened()
    member._route._session._used_s -= SESSION_S / 2 + 1
    await counter.add.aio()
    assert len(member.keys(layout.SESSIONS)) == 2


async def test_after_the_timeout_only_a_call_that_may_be_in_the_log_is_in_doubt(monkeypatch):
    member, counter = await opened()
    member.faults += [LOST_REPLY, *[REFUSED] * 100]
    sent = asyncio.ensure_future(counter.add.aio())
    await settle()
    monkeypatch.setattr(session, "RETRY_PAUSE_S", WAIT_S)
    queued = asyncio.ensure_future(counter.add.aio(10))
    await settle()
    member.pass_timeout()
    with pytest.raises(OutcomeUnknown, match="may or may not"):
        await sent
    with pytest.raises(NotApplied, match=r"no effect: no answer within 180 s \(no leader\)"):
        await queued
    assert await counter.get.aio() == 1


async def test_a_call_that_was_always_refused_is_not_in_doubt(monkeypatch):
    monkeypatch.setattr(session, "RETRY_PAUSE_S", WAIT_S)
    member, counter = await opened()
    member.faults.append(REFUSED)
    refused = asyncio.ensure_future(counter.add.aio())
    await settle()
    member.pass_timeout()
    with pytest.raises(NotApplied, match="no effect"):
        await refused


async def test_each_call_has_its_own_timeout():
    member = InMemory(timeout_s=0.02)
    member.faults += repeat(REFUSED, 10**6)
    first = asyncio.ensure_future(Counter(member, "visits").add.aio())
    await asyncio.wait([first], timeout=0.01)
    for call in (Counter(member, "visits").add.aio(), first):
        with pytest.raises(NotApplied, match="no answer within 0.02 s"):
            await call


async def test_a_call_that_is_cancelled_before_its_batch_is_not_sent():
    _, counter = await opened()
    calls = [asyncio.ensure_future(counter.add.aio(it)) for it in (1, 10, 100)]
    await asyncio.sleep(0)
    calls[1].cancel()
    assert await calls[2] == 101


async def test_a_call_that_is_cancelled_before_a_repeat_leaves_the_others_their_results():
    member, counter = await opened()
    member.faults.append(LOST_REPLY)
    calls = [asyncio.ensure_future(counter.add.aio(it)) for it in (1, 10)]
    while member.faults:
        await asyncio.sleep(0)
    calls[0].cancel()
    assert await calls[1] == 11


async def test_a_removed_member_refuses_at_once():
    member, counter = await opened()
    member.faults.append((MemberRemoved("removed"), False))
    with pytest.raises(MemberRemoved):
        await counter.add.aio()
    member.faults += [LOST_REQUEST, (MemberRemoved("removed"), False)]
    with pytest.raises(OutcomeUnknown, match="removed"):
        await counter.add.aio()


async def test_a_stop_ends_all_calls_and_tells_which_were_sent():
    member, counter = await opened()
    waiting = await member.waiting(counter.wait_for_change.aio(0))
    member.faults += [LOST_REQUEST] * 1000
    sent = asyncio.ensure_future(counter.add.aio())
    await settle()
    queued = asyncio.ensure_future(counter.add.aio())
    await settle()
    member._route.stop("the node has stopped")
    errors = await asyncio.gather(waiting, sent, queued, counter.add.aio(), return_exceptions=True)
    assert [*map(type, errors)] == [NotApplied, OutcomeUnknown, NotApplied, NotApplied]


async def test_a_member_refuses_calls_beyond_its_limit(monkeypatch):
    monkeypatch.setattr(limits, "OBJECT_WAITING_BYTES", 3 * limits.OBJECT_CALL_WORK_BYTES)
    _, counter = await opened()
    results = await asyncio.gather(*(counter.add.aio() for _ in range(3)), return_exceptions=True)
    assert results[:2] == [1, 2]
    assert type(results[2]) is Overloaded
    assert await counter.add.aio() == 3


@pytest.mark.slow
async def test_large_calls_and_results_are_spread_over_entries():
    member, _ = await opened()
    queue, items = Queue(member, "large"), [bytes([n]) * 3 * limits.MIB for n in range(5)]
    await asyncio.gather(*map(queue.put.aio, items))
    assert max(len(payload) for _, payload in member.log) < 4 * limits.MIB
    member.faults += [LOST_REPLY, (None, True), LOST_REPLY]
    entries = len(member.log)
    assert await asyncio.gather(*(queue.get.aio() for _ in items)) == items
    assert len(member.log) - entries == 5


def test_the_largest_batch_is_one_proposal():
    """`limits.py` cannot assert this, as the swarm shrinks only the store's limits."""
    assert limits.OBJECT_BATCH_BYTES + limits.OBJECT_CALL_BYTES < limits.HOSTED_PAYLOAD_BYTES


class Refusal(Exception):
    def __init__(self, account, *, missing):
        super().__init__(f"{account} lacks {missing}")
        self.missing = missing
        self.unstorable = object()


ERRORS = [
    Refusal("ann", missing=5),
    KeyError(("a", 1)),
    FileNotFoundError(errno.ENOENT, "no such file"),
    UnicodeDecodeError("ascii", b"\xff", 0, 1, "not ASCII"),
    json.JSONDecodeError("no value", "{", 1),
    ValueError({"a set"}),
    NotApplied("by the method"),
]


class Fails(Replicated):
    @write
    def fail(self, number):
        raise ERRORS[number]


@pytest.mark.parametrize("number", range(len(ERRORS)), ids=[type(it).__name__ for it in ERRORS])
async def test_a_repeat_raises_an_exception_like_the_first_one(number):
    member, _ = await opened(Fails)
    member.faults.append(LOST_REPLY)
    with pytest.raises(type(ERRORS[number])) as raised:
        await Fails(member, "name").fail.aio(number)
    assert raised.value is not ERRORS[number]
    assert str(raised.value) == str(ERRORS[number])
    assert getattr(raised.value, "missing", None) == getattr(ERRORS[number], "missing", None)
