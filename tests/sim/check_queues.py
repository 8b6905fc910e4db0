"""Checks of the jobs in queues, by what clients have sent and heard. Each job is pushed once."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from itertools import pairwise
from math import inf
from typing import Any

from tests.linear.checker import explain
from tests.linear.queue_model import QueueStep
from tests.sim.callers import Call
from tests.sim.check_state import Violation
from tests.sim.workers import Pop

STATES_LIMIT = 200_000


@dataclass(slots=True)
class Jobs:
    """What has become of the jobs of one key.

    A push may have a second command, which moves the next job to a list that keeps it.
    """

    is_covered: bool
    """Whether `redeliver` covers its pops: then a job may come twice, otherwise it may be lost."""
    pushes: dict[bytes, Call] = field(default_factory=dict)
    pops: list[Pop] = field(default_factory=list)
    returns: list[tuple[bytes, int]] = field(default_factory=list)
    """The jobs that tickets have put back, each with the moment."""
    _holders: dict[bytes, Pop] = field(default_factory=dict)
    """By job: the pop that was sent it, and whose front is not known to have failed."""

    def on_sent(self, job: bytes, pop: Pop, *, has_lease: bool) -> None:
        """Check that a job is sent again only if the front that had sent it has failed.

        A front may be the second to send its job only without a lease, which needs good clocks.
        """
        if job in self._holders:
            first, pop = sorted((self._holders[job], pop), key=lambda it: it.written)
            if not (has_lease or first.is_returned or first.front.has_failed_since()):
                first, pop = pop, first
            self._check_again(job, first)
        self._holders[job] = pop

    def _check_again(self, job: bytes, first: Pop) -> None:
        if not (self.is_covered and (first.is_returned or first.front.has_failed_since())):
            raise Violation(
                f"second delivery: {job!r} comes again, after node {first.front.node_id} has sent"
                f" it for {first.call}"
            )

    def check(self, stored: list[bytes], moved: list[bytes] | None = None) -> None:
        """Check that each job is stored once, or was sent. Workers may have `moved` their jobs."""
        for job in stored:
            if job in self._holders:
                self._check_again(job, self._holders[job])
        kept = {*stored, *(it.job for it in self.pops if not it.is_dropped)}
        if lost := self._holders.keys() - kept:
            raise Violation(f"jobs: {sorted(lost)} are confirmed, but their workers were refused")
        found = [*stored, *(self._holders.keys() - stored if moved is None else moved)]
        may_lose = not self.is_covered and moved is None
        check_elements(self.pushes, found, may_lose * sum(it.losses for it in self.pops))
        told = [it.result[1] for it in self.pushes.values() if it.known and len(it.commands) > 1]
        if wrong := Counter(told) - Counter(stored) or self._holders.keys() - found:
            raise Violation(f"jobs: replies say that {sorted(wrong)} were moved, but they were not")

    def check_order(self, left: list[bytes], kept: list[bytes]) -> None:
        """Check that the history of a list is linearizable, with a return as a push.

        A job has left the list once more than it has returned. Where no reply shows that, it may
        have happened at any time after its push.
        """
        steps = [
            QueueStep("ANY", b"", it.call.called, it.sent, it.job, pops=True)
            for it in self.pops
            if it.sent < inf
        ]
        seen = {*left, *kept, *(it.result for it in steps), *(job for job, _ in self.returns)}
        pushes = {job: it for job, it in self.pushes.items() if it.known or job in seen}
        for job, call in pushes.items():
            step = QueueStep("ANY", b"", call.called, call.returned, pushed=job)
            step.connection, step.position = call.connection, call.position
            if call.known and len(call.commands) > 1:
                step.pops, step.result = True, call.result[1]
            steps.append(step)
        unseen = Counter([*pushes, *(job for job, _ in self.returns)])
        unseen -= Counter([*left, *(it.result for it in steps)])
        steps += [QueueStep("ANY", b"", pushes[it].called, taken=it) for it in unseen.elements()]
        steps += [QueueStep("ANY", b"", at, at, put_back=job) for job, at in self.returns]
        if found := explain(steps, limit=STATES_LIMIT):
            raise Violation(f"linearizable: the history of a queue is not:\n{found}")


def check_elements(pushes: dict[bytes, Call], found: list[bytes], unknown: int) -> None:
    """Check that each job is `found` once, unless one of so many `unknown` pops has taken it."""
    surplus = Counter(found) - Counter(job for job, it in pushes.items() if not it.refused)
    if surplus:
        raise Violation(f"jobs: {sorted(surplus)} came twice, or were refused")
    lost = {job for job, it in pushes.items() if it.known} - {*found}
    if len(lost) > unknown:
        raise Violation(f"jobs: {sorted(lost)} are lost, but only {unknown} may be")


def check_stream(
    pushes: list[Call],
    delivered: list[bytes],
    acknowledgements: list[Call],
    entries: list[Any],
    pending: list[Any],
) -> None:
    """Check a stream whose group has delivered everything, by the replies to XRANGE and XPENDING.

    Ids grow, each is delivered once, and is pending from then on until it is acknowledged.
    """
    ids = {fields[1]: entry_id for entry_id, fields in entries}
    told = [it for it in pushes if it.known]
    if any(it.result != [ids[_last_word(it)]] for it in told):
        raise Violation(f"ids: the stream has {ids}, but XADD has said otherwise")
    for before, after in pairwise(told):
        if _numbers(before.result[0]) >= _numbers(after.result[0]):
            raise Violation(f"ids: {after.result} follows {before.result}")
    if Counter(delivered) - Counter(ids.values()):
        raise Violation(f"deliveries: {delivered}, of the entries {ids}")
    waiting = {row[0] for row in pending}
    perhaps = {_last_word(it) for it in acknowledgements if not it.refused}
    surely = {_last_word(it) for it in acknowledgements if it.known}
    wrong = {*ids.values()} - perhaps - waiting | surely & waiting
    if wrong:
        raise Violation(f"pending: {sorted(wrong)} are both pending and acknowledged, or neither")


def _last_word(call: Call) -> bytes:
    return call.commands[0][-1]


def _numbers(entry_id: bytes) -> list[int]:
    return [int(part) for part in entry_id.split(b"-")]
