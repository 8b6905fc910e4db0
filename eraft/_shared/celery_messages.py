"""The search for Celery's messages in the replies of pops, and for its notes in writes.

A Celery worker records each task that it has popped in the hash `unacked`, under the task's
delivery tag. That write is the task's *note*. `eraft.shardkv.tickets.notes` has the rule that rests
on it, and the compiled handlers use the same search.

Every replica runs this search when it applies an entry. So logs depend on its results, and a change
needs a new protocol version.
"""

from __future__ import annotations

from typing import Any, Final

_MESSAGE_START: Final = b'{"body":'
NOTE_START: Final = b"[" + _MESSAGE_START
"""The value of a note is a list in JSON, which begins with the message."""

_TAG_NAME: Final = b'"delivery_tag":'
_TASK_NAME: Final = b'"task":'
_CONTROL: Final = (b"celery.pidbox", b"celeryev")
"""The ends of the keys for remote control and for events, whose messages get no notes."""
_KEY_AND_ELEMENT: Final = 2
_PROPERTIES_BYTES: Final = 4096
"""The tag is searched in so many bytes at the end of a message. kombu writes it last."""
_TAG_BYTES: Final = 128
"""The longest tag. Celery's have 36 bytes."""


def delivery_tag(reply: Any) -> bytes:
    """Return the tag of the message in a reply to BLPOP or BRPOP, or b"" if it has none."""
    if type(reply) is not list or len(reply) != _KEY_AND_ELEMENT:
        return b""
    if type(reply[0]) is not bytes or type(reply[1]) is not bytes:
        return b""
    key, message = reply
    if not message.startswith(_MESSAGE_START) or key.endswith(_CONTROL):
        return b""
    start = message.rfind(_TAG_NAME, -_PROPERTIES_BYTES)
    if start < 0:
        return b""
    start += len(_TAG_NAME)
    if message.startswith(b' "', start):
        start += 2
    elif message.startswith(b'"', start):
        start += 1
    else:
        return b""
    end = message.find(b'"', start, start + _TAG_BYTES + 1)
    tag: bytes = message[start:end] if end >= 0 else b""
    return tag


def is_task(message: bytes) -> bool:
    """Return whether a message has the header of a task. A result or an event has none."""
    return message.rfind(_TASK_NAME) >= 0
