"""Celery, whose transport kombu binds lists to exchanges. Its messages carry no time."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from eraft import limits
from eraft.jobs.declaration import Job, KeyPattern, Layout, Library, QueueId, Signs, parsed, text
from eraft.jobs.reader import Command, Reader, members, or_unknown
from eraft.jobs.sources import InHash, InList, State
from eraft.shardkv.write_ranks import Rank

_BINDINGS: Final = b"_kombu.binding."
_SEPARATORS: Final = (b"\x06\x16", b":")
"""The default, and the one that Celery's manual recommends for priorities."""
_CONTROL: Final = (b"celery.pidbox", b"celeryev")
"""The exchanges of remote control, of its replies and of events."""
_NOTES: Final = (b"unacked", b"unacked_index", b"unacked_mutex")
MESSAGE_START: Final = b'{"body": "'
_TAG_START: Final = b'"delivery_tag": "'
_TAG_BYTES: Final = 36  # of a UUID
_NOTE_START: Final = b"\r\n[" + MESSAGE_START
"""In RESP, of the value that `unacked` has for a tag: a list that begins with the message."""


class Celery(Library):
    """The variant of a queue is its separator."""

    name = "celery"
    patterns = (KeyPattern("set", _BINDINGS, anywhere=True),)
    internal = (_SEPARATORS[0], *_CONTROL)
    shares_keys = True

    def find(self, read: Reader, key: bytes) -> Iterator[QueueId]:
        prefix, found, exchange = key.partition(_BINDINGS)
        if not found or exchange.endswith(_CONTROL):
            return
        for binding in members(read, key, limits.QUEUES_REGISTERED):
            if separator := next((it for it in _SEPARATORS if binding.count(it) >= 2), b""):
                # A routing key, a pattern and the queue. Only a topic exchange has the pattern.
                parts = binding.split(separator * 2, 1)
                name = parts[1] if len(parts) > 1 else binding.split(separator, 2)[2]
                yield QueueId(self.name, prefix, name, separator)

    def layout(self, queue: QueueId) -> Layout:
        if queue.name is None:
            return Layout(queue.prefix + b"*", (InHash(State.ACTIVE, queue.prefix + b"unacked"),))
        key = queue.prefix + queue.name
        keys = key, *(b"%b%b%d" % (key, queue.variant, priority) for priority in range(1, 10))
        return Layout(key, tuple(InList(State.WAITING, it) for it in keys))

    def probe(self, read: Reader, queue: QueueId) -> Signs:
        signs = read.once(_workers, queue.prefix)
        return signs if queue.name is None else replace(signs, workers=None)

    def summary(self, element: bytes, body: Any) -> Job:
        headers, encoded = _split(element)
        arguments = b64decode(encoded)
        values = or_unknown(parsed, arguments)
        shown = arguments if values is None else text(values[:2])  # the third part is the canvas
        return Job(text(headers["id"]), text(headers["task"]), shown)

    def is_job(self, element: bytes) -> bool:
        return element.startswith(MESSAGE_START) and bool(_split(element)[0]["id"])

    def rank(self, writes: list[Command]) -> Rank | None:
        if all(it[1].endswith(_NOTES) or b"_kombu." in it[1] for it in writes):
            return Rank.EXCHANGE  # a worker notes a popped job, or declares the queue of a retry
        name, key, message, *_ = writes[0]
        if _CONTROL[0] in key:
            return Rank.EXCHANGE  # a worker that does not answer a ping may be restarted
        if name != b"LPUSH" or not message.startswith(MESSAGE_START):
            return None
        headers = _split(message)[0]
        if headers.get("retries"):
            return Rank.EXCHANGE
        return Rank.COMMAND if headers.get("parent_id") else None


def delivery_tag(key: bytes, message: bytes) -> bytes:
    """Return the tag by which a worker notes a popped message in `unacked`; empty without one."""
    start = message.rfind(_TAG_START) + len(_TAG_START)
    is_noted = start >= len(_TAG_START) and not key.endswith(_CONTROL)
    return message[start : start + _TAG_BYTES] if is_noted else b""


def noted_tags(commands: bytes) -> list[bytes]:
    """Return the tags that commands in RESP note. Parsing all commands would cost far more."""
    tags, value = [], 0
    while (value := commands.find(_NOTE_START, value + 1)) >= 0:
        end = commands.rfind(b"\r\n$", 0, value)
        tags.append(commands[end - _TAG_BYTES : end])
    return tags


def _split(message: bytes) -> tuple[Any, bytes]:
    """Return the headers of a message and its body, which may be too large to parse."""
    size = len(MESSAGE_START)
    start = message.index(MESSAGE_START, 0, size + 1) + size  # `unacked` has it in a list
    end = message.index(b'"', start)
    rest = parsed(message[:start] + message[end:])
    return (rest[0] if isinstance(rest, list) else rest)["headers"], message[start:end]


def _workers(read: Reader, prefix: bytes) -> Signs:
    """Return the number of workers, and whether one is busy with jobs of some queue.

    A busy worker does not block, and `unacked` outlives a dead one. But each worker listens for
    remote control, unless that is switched off.
    """
    databases = (b"%d" % read.database, b"{db}")  # with Sentinel, kombu leaves the template in
    count = sum(read.subscribers(b"%b/%b.%b" % (prefix, it, _CONTROL[0])) for it in databases)
    has_control = count or read.call(b"EXISTS", prefix + _BINDINGS + _CONTROL[0])
    workers = count if has_control else None
    is_busy = workers != 0 and bool(read.call(b"EXISTS", prefix + b"unacked"))
    return Signs(workers, is_busy, are_all_idle=0 < count <= read.blocked_in(Celery.name, prefix))
