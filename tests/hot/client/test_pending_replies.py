"""Replies leave in the order of the requests, whichever group answers first."""

from typing import Any

import pytest

RESP2 = 2


class Owner:
    """A queue, and what happened to it."""

    def __init__(self, twin: Any) -> None:
        self.outputs = 0
        self.told: list[Any] = []
        self.queue = twin.pending_replies.Queue(
            twin.resp,
            self._on_output,
            lambda: self.told.append("large"),
            lambda name, reply: self.told.append((name, reply)),
            lambda error: self.told.append(type(error)),
        )
        self.queue.recount_above_bytes = 1000

    def _on_output(self) -> None:
        self.outputs += 1


@pytest.fixture
def owner(twin: Any) -> Owner:
    return Owner(twin)


def test_a_reply_waits_for_those_before_it(owner: Owner) -> None:
    first, second, third = (owner.queue.open(1, RESP2, 1.0) for _ in range(3))
    second.resolve([7, 8], 1)
    assert (owner.outputs, owner.queue.take(), len(owner.queue)) == (0, b"", 3)
    assert owner.queue.size_bytes == 4
    first.fill(b"+first\r\n")
    first.fill(b"+again\r\n")
    assert owner.queue.head is third
    assert (owner.outputs, owner.queue.take()) == (1, b"+first\r\n:8\r\n")
    assert owner.queue.size_bytes == 0


def test_the_queue_tells_once_when_all_are_answered(owner: Owner) -> None:
    queue = owner.queue
    first, second, third = (queue.open(1, RESP2, 1.0) for _ in range(3))
    queue.on_answered = lambda: owner.told.append("answered")
    for pending, last in ((third, second), (first, second), (second, None)):
        assert not owner.told
        pending.fill(b"+\r\n")
        assert queue.last_unanswered is last
    queue.open(1, RESP2, 1.0).fill(b"+\r\n")
    assert owner.told == ["answered"]


def test_errors_in_a_run_are_counted_by_name(twin: Any, owner: Owner) -> None:
    pending = owner.queue.open(2, RESP2, 1.0)
    pending.names = [b"SET", b"INCRBY"]
    refused = twin.resp.ReplyError(b"ERR no")
    pending.resolve([refused, twin.resp.OK, refused], 1)
    pending.fail(refused)
    assert owner.queue.take() == b"+OK\r\n-ERR no\r\n"
    assert owner.told == [(b"INCRBY", b"-ERR no\r\n")]


def test_a_pending_reply_can_be_put_behind_another_one(twin: Any, owner: Owner) -> None:
    first, last = owner.queue.open(1, RESP2, 1.0), owner.queue.open(1, RESP2, 1.0)
    middle = twin.pending_replies.PendingReply(owner.queue, 1, RESP2, 1.0)
    owner.queue.add_behind(first, middle)
    for pending, reply in ((last, 3), (middle, 2), (first, 1)):
        pending.resolve([reply], 0)
    assert owner.queue.take() == b":1\r\n:2\r\n:3\r\n"


def test_muted_replies_and_closed_queues_send_nothing(twin: Any, owner: Owner) -> None:
    owner.queue.open(1, RESP2, 1.0, True).resolve([1], 0)
    owner.queue.open(1, RESP2, 1.0, False, b"GET").fail(twin.reply.ReplyError(b"ERR x"))
    assert owner.queue.take() == b"-ERR x\r\n"
    assert owner.told == [(b"GET", b"-ERR x\r\n")]
    pending = owner.queue.open(1, RESP2, 1.0)
    owner.queue.closed = True
    pending.resolve([1], 0)
    pending.fill(b"x")
    assert owner.queue.take() == b""


def test_the_owner_hears_of_errors_and_of_much_output(owner: Owner) -> None:
    owner.queue.open(1, RESP2, 1.0).resolve([object()], 0)
    owner.queue.open(1, RESP2, 1.0).resolve([bytes(1000)], 0)
    assert owner.told == [TypeError, "large"]


def test_all_waiters_get_their_replies(twin: Any, owner: Owner) -> None:
    class Other:
        count = 1

        def resolve(self, replies: list[Any], start: int) -> None:
            self.got = replies[start]

    other = Other()
    waiters = [owner.queue.open(2, RESP2, 1.0), other, owner.queue.open(1, 3, 1.0)]
    twin.pending_replies.resolve_all(waiters, [1, 2, 3, None])
    assert other.got == 3
    assert owner.queue.take() == b":1\r\n:2\r\n_\r\n"


def test_the_waiters_of_a_batch(twin: Any, owner: Owner) -> None:
    called: list[int] = []
    batch = twin.write_batch.WriteBatch(b"", 1000, lambda: called.append(1))
    late, soon = owner.queue.open(1, RESP2, 9.0), owner.queue.open(1, RESP2, 2.0)
    batch.enqueue(late)
    batch.enqueue(soon)
    assert (batch.deadline_s, len(called)) == (2.0, 1)
    batch.rearm(0)
    batch.enqueue(late)
    assert len(called) == 2
    assert batch.take_waiters() == [late, soon, late]
    assert (batch.waiters, batch.deadline_s) == ([], float("inf"))
    batch.enqueue(late)
    assert len(called) == 3


def test_a_batch_that_waits_for_a_size(twin: Any, owner: Owner) -> None:
    called: list[int] = []
    batch = twin.write_batch.WriteBatch(b"", 60, lambda: called.append(batch.size_bytes))
    waiter = owner.queue.open(1, RESP2, 9.0)

    def add(command: bytes) -> None:
        batch.append(command)
        batch.enqueue(waiter)

    add(bytes(10))
    batch.rearm(21)
    add(bytes(10))
    assert called == [10]
    add(bytes(1))
    add(bytes(1))
    assert called == [10, 21]
    batch.rearm(1000)
    add(bytes(1))
    batch.charge(40)
    add(bytes(1))  # full
    assert called == [10, 21, 24]
    batch.take_waiters()
    batch.take(0)
    add(bytes(1))
    assert called == [10, 21, 24, 1]


@pytest.mark.slow
@pytest.mark.parametrize("count", [63, 64, 65, 200])
def test_many_replies_can_leave_at_once(owner: Owner, count: int) -> None:
    replies = [owner.queue.open(1, RESP2, 1.0) for _ in range(count + 2)]
    for number in reversed(range(count)):
        replies[number].resolve([number], 0)
    assert owner.queue.take() == b"".join(b":%d\r\n" % number for number in range(count))
    assert len(owner.queue) == 2
    assert owner.queue.head is replies[count]
    for pending in replies[count:]:
        pending.resolve([0], 0)
    assert owner.queue.take() == b":0\r\n:0\r\n"
