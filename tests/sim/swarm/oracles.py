"""The rules for a world's replies and replicas. They know no limit, and nothing of admission."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from enum import StrEnum, auto

from eraft.node.shards.shard_replica import ShardReplica
from tests.shardkv.commands.frames import Frame
from tests.sim.check_keys import check_keys
from tests.sim.check_pages import check_pages
from tests.sim.check_state import Violation
from tests.sim.replica_rows import rows_of
from tests.sim.swarm.crowds import ELEMENT_MARK, TASK_MARK, Form, Request
from tests.sim.swarm.operations import Effect

REFUSAL = re.compile(rb"MOVED|TRYAGAIN|CLUSTERDOWN|LOADING|EXECABORT|REFUSED")
"""The errors that promise that a request had no effect."""
AS_IN_REDIS = b"ERR no such key"
"""The only error that Redis has for these operations."""


class Outcome(StrEnum):
    """What a client knows of its request."""

    EXECUTED = auto()
    REFUSED = auto()
    UNKNOWN = auto()


def outcome_of(request: Request) -> Outcome:
    reply = request.reply
    if reply is None or (reply.mark == b"-" and reply.line.startswith(b"TIMEOUT")):
        return Outcome.UNKNOWN
    return Outcome.REFUSED if reply.mark == b"-" and REFUSAL.match(reply.line) else Outcome.EXECUTED


def check_errors(requests: list[Request], has_failed: bool) -> None:
    """Check that a request is refused whole, or answered whole. Only a failure leaves that open."""
    for request in requests:
        outcome = outcome_of(request)
        if outcome is Outcome.UNKNOWN and request.reply and not has_failed:
            raise Violation(f"answers: {request} times out in a healthy cluster")
        only_reads = set(request.effects) == {Effect.READS}
        for frame in _flattened(request.reply) if outcome is Outcome.EXECUTED else ():
            is_error = frame.mark == b"-" and frame.line != AS_IN_REDIS
            if is_error and not (only_reads and REFUSAL.match(frame.line)):
                raise Violation(f"no error after an effect: {request} gets {frame.line.decode()}")


def check_elements(
    requests: list[Request], stored: list[Frame], redeliver: str, has_failed: bool
) -> None:
    """Check that each acknowledged element was taken once or is still stored, and no other one."""
    by_outcome = {it: [each for each in requests if outcome_of(each) is it] for it in Outcome}
    executed, unknown = by_outcome[Outcome.EXECUTED], by_outcome[Outcome.UNKNOWN]
    possible = {element for it in executed + unknown for element in it.elements}
    found = Counter(element for it in stored for element in _elements(it))
    if invented := found.keys() - possible:
        raise Violation(f"no element invented: {min(invented)!r:.20} is stored")
    for request in executed:
        if invented := set(_elements(request.reply)) - possible:
            raise Violation(f"no element invented: {request} returns {min(invented)!r:.20}")
        may_return = (has_failed or _lacks_note(request)) and _has_ticket(request, redeliver)
        for element in _taken(request):
            found[element] += not may_return
    if repeated := [element for element, times in found.items() if times > 1]:
        raise Violation(f"no element twice: {len(repeated)}, such as {repeated[0]!r:.20}")
    excused = {
        call.type_name
        for request in unknown
        for call in request.calls
        if call.operation.effect is Effect.TAKES and not _is_protected(request, redeliver)
    }
    for request in executed:
        lost = [it for it in request.elements if it not in found]
        if lost and excused.isdisjoint(it.type_name for it in request.calls):
            raise Violation(f"no element lost: {lost[0]!r:.20} of {request}")


def check_replicas(replicas: dict[int, ShardReplica]) -> None:
    """Check that replicas with the same applied index are sound, and have the same rows."""
    (node_id, first), *others = replicas.items()
    check_pages(node_id, first)
    check_keys(node_id, first)
    for other_id, other in others:
        if differing := set(rows_of(first)) ^ set(rows_of(other)):
            raise Violation(f"equal replicas: nodes {node_id}, {other_id}: {min(differing)!r:.200}")


def _is_protected(request: Request, redeliver: str) -> bool:
    """Return whether the elements of a pop certainly return if its reply is lost."""
    return redeliver != "never" and request.form is Form.BARE and request.calls[0].operation.blocks


def _has_ticket(request: Request, redeliver: str) -> bool:
    """Return whether a failure may return the elements of a pop although its reply has arrived."""
    may_poll = redeliver == "all" and request.form in (Form.BARE, Form.SCRIPT)
    return may_poll or _is_protected(request, redeliver)


def _lacks_note(request: Request) -> bool:
    """Return whether a pop has got a task of Celery, and has not noted it in time."""
    note = request.note
    return bool(request.task) and (note is None or outcome_of(note) is not Outcome.EXECUTED)


def _taken(request: Request) -> Iterator[bytes]:
    replies = request.reply.items if request.form in (Form.MULTI, Form.SCRIPT) else [request.reply]
    for effect, reply in zip(request.effects, replies, strict=True):
        if effect is Effect.TAKES:
            yield from _elements(reply)


def _elements(reply: Frame) -> list[bytes]:
    return [it.text for it in _flattened(reply) if it.text.startswith((ELEMENT_MARK, TASK_MARK))]


def _flattened(reply: Frame) -> list[Frame]:
    frames = [reply]
    for frame in frames:
        frames += frame.items
    return frames
