"""The format of the log entries of replicated objects.

`Session` encodes the entries, and `ObjectMachine` decodes them. `StampedReplica` puts the leader's
time in front of each. Behind that stamp, an entry is a list in the encoding of `encoding.py`:

    [FORMAT, session]                          opens a session
    [FORMAT, session, sequence, [call, ...]]   a batch of the session's calls

Each call is encoded by itself, so that a malformed call cannot affect the others:

    [class, object, method, [argument, ...], {name: argument}, [guard, ...]]

A guard is a call of a read method, which runs before the call itself (see `guards.py`). The empty
call `TICK` does nothing, but its entry brings the group's time forward.

A *session* belongs to one member, which numbers its batches by `sequence`. So the group can
recognize a batch that was sent twice.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from eraft.objects import encoding

FORMAT: Final = "eraft.objects/1"
TICK: Final = b""


class Call(NamedTuple):
    """A call of a method."""

    class_name: str
    object_name: str
    method: str
    args: list[Any]
    kwargs: dict[str, Any]
    guards: list[bytes]

    def encode(self) -> bytes:
        return encoding.encode([*self])

    @classmethod
    def decode(cls, data: bytes) -> Call:
        return cls(*encoding.decode(data))


class Entry(NamedTuple):
    """A batch of calls, or the opening of a session, which has the sequence number 0."""

    session: bytes
    sequence: int = 0
    calls: list[bytes] | None = None

    def encode(self) -> bytes:
        batch = [] if self.calls is None else [self.sequence, self.calls]
        return encoding.encode([FORMAT, self.session, *batch])

    @classmethod
    def decode(cls, payload: bytes) -> Entry | None:
        """Return None if the payload is of another format."""
        try:
            name, *fields = encoding.decode(payload)
            return cls(*fields) if name == FORMAT else None
        except (TypeError, ValueError):
            return None
