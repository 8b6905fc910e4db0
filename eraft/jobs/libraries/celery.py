"""The declaration of the job library Celery.

Celery's transport, kombu, keeps a queue as one list for each priority. The lists can have any name,
so eraft finds them through the *bindings* of kombu's exchanges, which are the members of the sets
`_kombu.binding.EXCHANGE`. A message does not say when it was enqueued.

A worker records each task that it has popped in the hash `unacked`. That record is a *note*. All
queues with one prefix share this hash.
"""

from __future__ import annotations

import re
from base64 import b64decode
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache
from typing import Any, Final

from eraft import limits
from eraft.jobs.declaration import (
    Job,
    KeyPattern,
    Layout,
    Library,
    QueueId,
    Signs,
    Stored,
    parsed,
    text,
)
from eraft.jobs.details import Details, count, iso_time_ms
from eraft.jobs.reader import Command, Held, Reader, first_element, members, or_unknown
from eraft.jobs.sources import InHash, InList, State
from eraft.shardkv.urgency import Urgency

_BINDINGS: Final = b"_kombu.binding."
_SEPARATOR: Final = b"\x06\x16"
_BINDING_FORMS: Final = (
    rb"[^^]*?(?P<sep>[^^]{1,16})\^.*\$(?P=sep)(?P<queue>.+)",
    rb"(?P<queue>.+)(?P<sep>.{1,16})(?P=sep)(?P=queue)",
    *(
        rb".*?(?P<sep>%b)(?P=sep)(?P<queue>.+)" % it
        for it in (_SEPARATOR, rb"[^\w.-]{1,16}", rb"[\W_].{0,15}", rb".{1,16}")
    ),
)
"""The patterns that parse a binding, the most certain one first. A binding consists of a routing
key, a pattern and the queue, joined by a separator that users can choose. Only a topic exchange
fills in the pattern. The routing key is often the queue's name."""
_ROUTING_KEY: Final = re.compile(rb'"routing_key": ?("(?:[^"\\]|\\.)+")')
_CONTROL: Final = (b"celery.pidbox", b"celeryev")
"""The exchanges of remote control, of its replies and of events."""
_NOTES: Final = (b"unacked", b"unacked_index", b"unacked_mutex")
MESSAGE_START: Final = b'{"body": "'
_TAG_START: Final = b'"delivery_tag": "'
TAG_BYTES: Final = 36  # of a UUID


class Celery(Library):
    """The variant of a queue is the separator between its name and a priority in its keys."""

    name = "celery"
    patterns = (KeyPattern("set", _BINDINGS, anywhere=True),)
    internal = (_SEPARATOR, *_CONTROL)
    strings = (b"unacked", b"celery-task", b"chord-unlock")
    shares_keys = True

    def find(self, read: Reader, key: bytes) -> Iterator[QueueId]:
        prefix, found, exchange = key.partition(_BINDINGS)
        if not found:
            yield from _unbound(read, key)
        elif not exchange.endswith(_CONTROL):
            for _, separator, name in read.once(_bindings, key):
                yield QueueId(self.name, prefix, name, separator)

    def layout(self, queue: QueueId) -> Layout:
        if queue.name is None:
            return Layout(queue.prefix + b"*", (InHash(State.ACTIVE, queue.prefix + b"unacked"),))
        key = queue.prefix + queue.name
        # The list of priority 0 has no suffix.
        keys = key, *(b"%b%b%d" % (key, queue.variant, priority) for priority in range(1, 10))
        return Layout(key, tuple(InList(State.WAITING, it) for it in keys))

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        signs = read.once(_workers, queue.prefix)
        by_queue = read.once(_unacked, queue.prefix)
        # The tasks in progress count for their own queues if all of these are known. Otherwise
        # they all count for the shared keys, whose name is None.
        counts_here = (None in by_queue) == (queue.name is None)
        held = by_queue.get(queue.name, {}) if counts_here else None
        # Without remote control the workers are unknown, so no task can be called abandoned.
        signs = replace(signs, held=None if signs.workers is None else held)
        if queue.name is None:
            return replace(signs, are_all_idle=False)
        counts = {} if held is None else {State.ACTIVE: sum(held.values())}
        # The number of workers holds for the whole prefix, so only the shared keys report it.
        return replace(signs, workers=None, counts=counts)

    def summary(self, element: bytes, body: Any) -> Job:
        headers, encoded = _split(element)
        arguments = b64decode(encoded)
        values = or_unknown(parsed, arguments)
        # The list has args, kwargs and the callbacks of Celery's workflows, which are not shown.
        shown = text(values[:2]) if isinstance(values, list) else arguments
        return Job(text(headers.get("id")), text(headers.get("task")), shown, arguments)

    def details(self, job: Stored, replies: list[Any]) -> Details:
        """A message has no error: Celery stores that in its result backend."""
        headers, _ = _split(job.element)
        return Details(
            due_ms=iso_time_ms(text(headers.get("eta"))), attempts=count(headers.get("retries"))
        )

    def is_job(self, element: bytes) -> bool:
        return element.startswith(MESSAGE_START) and bool(_split(element)[0]["id"])

    def canonical(self, request: bytes) -> bytes:
        before, found, rest = request.rpartition(_TAG_START)  # kombu renews the delivery tag
        return before + found + rest[TAG_BYTES:] if found and MESSAGE_START in before else request

    def urgency(self, writes: list[Command]) -> Urgency | None:
        if all(it[1].endswith(_NOTES) or b"_kombu." in it[1] for it in writes):
            return Urgency.EXCHANGE  # a worker notes a popped job, or declares the queue of a retry
        if all(_is_of_lease(it[1]) for it in writes):
            return Urgency.EXCHANGE  # without these, the tasks of dead workers would wait
        name, key, message, *_ = writes[0]
        if _CONTROL[0] in key:
            return Urgency.EXCHANGE  # a worker that does not answer a ping may be restarted
        if name != b"LPUSH" or not message.startswith(MESSAGE_START):
            return None
        # Workers push too. Rank a retry, and a task that another task starts, above a new task.
        headers = _split(message)[0]
        if headers.get("retries"):
            return Urgency.EXCHANGE
        return Urgency.COMMAND if headers.get("parent_id") else None


def _is_of_lease(key: bytes) -> bool:
    """Return whether eraft's file for Celery writes a key when it takes or keeps a task."""
    return key == b"eraft:notes" or key.endswith((*_NOTES, b".eraft.owners", b".eraft.leases"))


def _split(message: bytes) -> tuple[Any, bytes]:
    """Return the headers of a message and its body, which may be too large to parse."""
    # Cut the body out, and parse only the rest.
    start = end = 0  # clients in other languages write their JSON differently
    if message.startswith((MESSAGE_START, b"[" + MESSAGE_START)):  # `unacked` has it in a list
        start = message.index(MESSAGE_START) + len(MESSAGE_START)
        end = message.index(b'"', start)
    rest = parsed(message[:start] + message[end:])
    rest = rest[0] if isinstance(rest, list) else rest
    return rest.get("headers") or {}, message[start:end] or text(rest["body"])


def _bindings(read: Reader, key: bytes) -> list[tuple[bytes, bytes, bytes]]:
    """Return the routing key, the separator and the queue of each binding of an exchange."""
    found = []
    for binding in members(read, key, limits.QUEUES_REGISTERED):
        matches = (re.fullmatch(it, binding, re.DOTALL) for it in _BINDING_FORMS)
        # A binding that is too long for three names and their separators is skipped before any
        # pattern runs.
        if len(binding) <= 4 * limits.QUEUE_NAME_BYTES and (
            match := next(filter(None, matches), None)
        ):
            found.append((binding[: match.start("sep")], match["sep"], match["queue"]))
    return found


def _unbound(read: Reader, key: bytes) -> Iterator[QueueId]:
    """Yield the queue of a list whose first message is addressed to it. This needs no binding."""
    message = read.once(first_element, key)
    if b'"body_encoding"' in message and not any(it in key for it in _CONTROL):
        # The key must end with the routing key, or with that, a separator and a priority.
        prefix, name, priority = key.rpartition(text(parsed(_ROUTING_KEY.findall(message)[-1])))
        if name and re.fullmatch(rb"|[\W_]{1,16}\d", priority):
            yield QueueId(Celery.name, prefix, name, priority[:-1] or _SEPARATOR)


def _unacked(read: Reader, prefix: bytes) -> Mapping[bytes | None, Held]:
    """Return the unacknowledged tasks of each queue, counted by the time of their fetch.

    If the queue of any task cannot be told, return all tasks under the name None.
    """
    key = prefix + b"unacked"
    last = b"%d" % (limits.QUEUE_UNACKED - 1)
    times = dict(read.call(b"ZRANGE", key + b"_index", b"0", last, b"WITHSCORES"))
    is_small = read.call(b"HLEN", key) <= limits.QUEUE_UNACKED
    notes = or_unknown(read.call, b"HGETALL", key) if is_small else None
    found = defaultdict[bytes | None, Counter[Any]](Counter)
    queue_of = cache(lambda route: or_unknown(_routed, read, prefix, route))
    # A note is a JSON list of the message, its exchange and its routing key.
    for tag, note in (notes or {}).items():
        route = note[note.rfind(b'}, "') + 2 :]
        found[queue_of(route)][times.get(tag)] += 1
    return {None: Counter(times.values())} if notes is None or None in found else found


def _routed(read: Reader, prefix: bytes, route: bytes) -> bytes:
    """Return the queue to which a message went; ValueError if several are possible.

    `route` is the end of the message's note, with its exchange and its routing key.
    """
    exchange, routing_key = map(text, parsed(b"[" + route))
    # Prefer the bindings with this routing key, then any binding of the exchange. Without a
    # binding, the routing key is the name of the queue.
    bound = read.once(_bindings, prefix + _BINDINGS + exchange) if exchange else []
    exact = {name for key, _, name in bound if key == routing_key}
    (name,) = exact or {name for _, _, name in bound} or {routing_key}
    return name


def _workers(read: Reader, prefix: bytes) -> Signs:
    """Return the number of workers, and whether one is busy with jobs of some queue.

    A busy worker does not block, and `unacked` outlives a dead one. But each worker listens for
    remote control, unless that is switched off.
    """
    # Each worker subscribes to one pattern for remote control, which names its database.
    databases = (b"%d" % read.database, b"{db}")  # with Sentinel, kombu leaves the template in
    count = sum(read.subscribers(b"%b/%b.%b" % (prefix, it, _CONTROL[0])) for it in databases)
    has_control = count or read.call(b"EXISTS", prefix + _BINDINGS + _CONTROL[0])
    workers = count if has_control else None
    is_busy = workers != 0 and bool(read.call(b"EXISTS", prefix + b"unacked"))
    return Signs(workers, is_busy, are_all_idle=0 < count <= read.blocked_in(Celery.name, prefix))
