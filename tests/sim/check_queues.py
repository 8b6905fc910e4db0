"""Checks of the jobs in queues, by what clients have sent and heard. Each job is pushed once."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise
from typing import Any

from tests.sim.callers import Call
from tests.sim.check_state import Violation


def check_elements(pushes: list[Call], found: list[bytes], unknown: int) -> None:
    """Check that each job is `found` once, unless one of so many `unknown` pops has taken it."""
    surplus = Counter(found) - Counter(_last_word(it) for it in pushes if not it.refused)
    if surplus:
        raise Violation(f"jobs: {sorted(surplus)} came twice, or were refused")
    lost = {_last_word(it) for it in pushes if it.known} - {*found}
    if len(lost) > unknown:
        raise Violation(f"jobs: {sorted(lost)} are lost, but only {unknown} pops have no reply")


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
