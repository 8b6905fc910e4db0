"""The writes of one member: batched, and repeated until their outcome is known.

The `Client` passes each call of a write method to `Session.write`. Only one batch is under way at a
time, so the calls of a member take effect in the order in which it has made them. The calls that
arrive meanwhile share the next entry.

A batch is *in doubt* if an attempt has ended without a result, so that it may have been applied.
The session then sends the same batch again, with the same sequence number. `stored_sessions.py` has
the group's side, which applies a repeated batch only once.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from contextvars import Context
from dataclasses import dataclass
from itertools import chain
from typing import Final

from eraft import limits
from eraft.errors import (
    MemberRemoved,
    NotApplied,
    OutcomeUnknown,
    Overloaded,
    RequestError,
)
from eraft.objects.entries import Entry
from eraft.objects.outcomes import Outcome

RETRY_PAUSE_S: Final = 0.02
"""The pause before a failed attempt at a write or a read is repeated."""
Propose = Callable[[bytes], Awaitable[list[Outcome] | None]]
"""Logs an entry. Returns the outcomes of its calls, or None if the session has expired."""


@dataclass(slots=True)
class _Write:
    """A call whose caller waits."""

    request: bytes
    outcome: asyncio.Future[Outcome]
    deadline_s: float
    is_in_doubt: bool = False
    """Whether an entry with this call may have been applied, or may still be."""

    def fail(self, why: str) -> None:
        if self.outcome.done():
            return
        if self.is_in_doubt:
            self.outcome.set_exception(
                OutcomeUnknown(f"the call may or may not take effect: {why}")
            )
        else:
            self.outcome.set_exception(NotApplied(f"the call has had no effect: {why}"))


class Session:
    """Sends calls to the log. Use it only in the member's event loop."""

    def __init__(self, propose: Propose, new_id: Callable[[], bytes], timeout_s: float) -> None:
        """`new_id` returns bytes that no member has had before."""
        self._propose = propose
        self._new_id = new_id
        self._timeout_s = timeout_s
        self._loop = asyncio.get_running_loop()
        self._queue: deque[_Write] = deque()
        self._batch: list[_Write] = []
        """The calls that are under way."""
        self._waiting_bytes = 0
        self._sender: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        """One timer serves all calls, because a timer for each would cost more than its encoding.
        """
        self._id = b""
        """The id of the open session, or b"" if there is none."""
        self._sequence = 0
        self._used_s = 0.0
        """The time at which the last entry was sent that has certainly renewed the session."""
        self._why_closed = ""
        self._obstacle = ""
        """Why the last attempt has failed, "" if it has not."""

    async def write(self, request: bytes) -> Outcome:
        """Return the outcome of a call; NotApplied or OutcomeUnknown after the timeout."""
        self.check_open()
        size_bytes = len(request) + limits.OBJECT_CALL_WORK_BYTES
        if self._waiting_bytes + size_bytes > limits.OBJECT_WAITING_BYTES:
            raise Overloaded("too many calls of this member are waiting for the log")
        write = _Write(request, self._loop.create_future(), self._loop.time() + self._timeout_s)
        self._queue.append(write)
        self._waiting_bytes += size_bytes
        if self._sender is None:
            # The task serves all callers, so it must not inherit the context of this one.
            self._sender = self._loop.create_task(self._send_all(), context=Context())
        if self._timer is None:
            self._timer = self._loop.call_at(write.deadline_s, self._time_out)
        try:
            return await write.outcome
        finally:
            self._waiting_bytes -= size_bytes

    def _time_out(self) -> None:
        """End the calls whose time is over. They are in the order of their deadlines."""
        self._timer = None
        why = self._obstacle or "the group is too busy"
        for write in chain(self._batch, self._queue):
            if write.deadline_s > self._loop.time():
                self._timer = self._loop.call_at(write.deadline_s, self._time_out)
                return
            write.fail(f"no answer within {self._timeout_s:g} s ({why})")

    def check_open(self) -> None:
        """Raise NotApplied if the member has stopped."""
        if self._why_closed:
            raise NotApplied(f"the call has had no effect: {self._why_closed}")

    def close(self, why: str) -> None:
        """End all calls, as the member has stopped."""
        self._why_closed = why
        self._fail_all(why)
        if self._sender is not None:
            self._sender.cancel()
        if self._timer is not None:
            self._timer.cancel()

    def _fail_all(self, why: str) -> None:
        for write in (*self._batch, *self._queue):
            write.fail(why)
        self._batch = []
        self._queue.clear()

    async def _send_all(self) -> None:
        try:
            while self._has_work():
                try:
                    await self._send_next()
                    self._obstacle = ""
                except MemberRemoved as error:
                    self._refuse_all(error)
                except RequestError as error:
                    self._obstacle = str(error)
                    await asyncio.sleep(RETRY_PAUSE_S)
        finally:
            self._sender = None
            self._fail_all("the member's task has ended")

    def _refuse_all(self, error: MemberRemoved) -> None:
        """End all calls after the member's removal. Only those of the batch may be in doubt."""
        for write in self._queue:
            if not write.outcome.done():
                write.outcome.set_exception(MemberRemoved(str(error)))
        self._fail_all(str(error))

    def _has_work(self) -> bool:
        """Forget the calls for which nobody waits any longer; return whether any is left."""
        if all(it.outcome.done() for it in self._batch):
            self._batch = []
        while self._queue and self._queue[0].outcome.done():
            self._queue.popleft()
        return bool(self._batch or self._queue)

    async def _send_next(self) -> None:
        """Make one attempt: at a batch in doubt, at opening a session, or at a new batch."""
        if self._batch:
            await self._send_batch(is_repeat=True)
        elif not self._id or self._may_expire():
            await self._open()
        else:
            self._take_batch()
            await self._send_batch(is_repeat=False)

    def _may_expire(self) -> bool:
        """Return whether the session is so idle that a repeat might no longer find it."""
        return self._loop.time() - self._used_s > limits.OBJECT_SESSION_MS / 1000 / 2

    async def _open(self) -> None:
        """Open a session. Each attempt has a new id, so a late one cannot revive an expired one."""
        session = self._new_id()
        sent_s = self._loop.time()
        await self._propose(Entry(session).encode())
        self._id = session
        self._sequence = 0
        self._used_s = sent_s

    def _take_batch(self) -> None:
        size_bytes = 0
        while self._queue and len(self._batch) < limits.OBJECT_BATCH_CALLS:
            write = self._queue.popleft()
            if not write.outcome.done():
                self._batch.append(write)
                size_bytes += len(write.request)
            if size_bytes >= limits.OBJECT_BATCH_BYTES:
                break
        self._sequence += 1

    async def _send_batch(self, is_repeat: bool) -> None:
        batch = self._batch
        sent_s = self._loop.time()
        for write in batch:
            write.is_in_doubt = True
        entry = Entry(self._id, self._sequence, [it.request for it in batch])
        try:
            outcomes = await self._propose(entry.encode())
        except NotApplied:
            # Only this attempt is known to have failed. After an earlier one, the doubt remains.
            if not is_repeat:
                self._put_back(batch)
            raise
        if outcomes is None:
            self._on_expired(batch, is_repeat)
            return
        # The group may have answered a repeat from its stored outcomes, which renews no session.
        if not is_repeat:
            self._used_s = sent_s
        for write, outcome in zip(batch, outcomes, strict=False):
            if not write.outcome.done():
                write.outcome.set_result(outcome)
        # The group stops executing a batch once the results are large. The rest is sent again.
        self._put_back(batch[len(outcomes) :])

    def _on_expired(self, batch: list[_Write], is_repeat: bool) -> None:
        """Called when the group has forgotten the session, and with it any earlier attempt."""
        self._id = b""
        if is_repeat:
            for write in batch:
                write.fail("the group no longer has its result")
        self._put_back(batch)

    def _put_back(self, writes: list[_Write]) -> None:
        """End the batch, and queue these calls of it first. They were certainly not applied."""
        self._batch = []
        for write in reversed(writes):
            write.is_in_doubt = False
            self._queue.appendleft(write)
