"""The search for Celery's messages in the replies of pops.

A Celery worker records each task that it has popped in the hash `unacked`, under the task's
delivery tag. That write is the task's *note*. `eraft.shardkv.tickets.notes` has the rule that rests
on it.

Every replica runs this search when it applies an entry. So logs depend on its results, and a change
needs a new protocol version.
"""

import re
from typing import Any, Final

__all__ = ["NOTE_START", "delivery_tag", "is_task"]

_MESSAGE_START: Final = b'{"body":'
NOTE_START: Final = b"[" + _MESSAGE_START
"""The value of a note is a list in JSON, which begins with the message."""

_TAG_NAME: Final = b'"delivery_tag":'
_TAG: Final = re.compile(rb' ?"([^"]{0,128})"')
"""The value behind that name. Celery's tags have 36 bytes."""
_PROPERTIES_BYTES: Final = 4096
"""The name is searched in so many bytes at the end of a message. kombu writes it last."""
_CONTROL: Final = (b"celery.pidbox", b"celeryev")
"""The ends of the keys for remote control and for events, whose messages get no notes."""


def delivery_tag(reply: Any) -> bytes:
    """Return the tag of the message in a reply to BLPOP or BRPOP, or b"" if it has none."""
    if type(reply) is not list or [type(it) for it in reply] != [bytes, bytes]:
        return b""
    key, message = reply
    if not message.startswith(_MESSAGE_START) or key.endswith(_CONTROL):
        return b""
    _, has_name, value = message[-_PROPERTIES_BYTES:].rpartition(_TAG_NAME)
    found = _TAG.match(value) if has_name else None
    return found[1] if found else b""


def is_task(message: bytes) -> bool:
    """Return whether a message has the header of a task. A result or an event has none."""
    return b'"task":' in message
