"""The pop of a script, which the log has as a command that fills a ticket. Integers are big-endian.

    _TAKE owner name [argument ...]

`owner` is u16 bucket, u64 node, u64 its start, and u64 serial number. The other arguments are the
script's only write: ZREM, ZREMRANGEBYSCORE, or a pop that never waits. The ticket has the call and
the reply of that pop. For a removal it has those of a ZPOPMIN, as members return with their scores.

The ticket belongs to the session of its node, though no `_TICKETS` message has asked for it. So
`_TAKE` treats starts as such a message does. If it is from a later start of the node than the
stored session, it begins a new session. If it is from an earlier start, it has no effect.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from eraft import limits
from eraft._impl import resp
from eraft.shardkv.tickets import calls
from eraft.shardkv.tickets.returns import PLAIN_POPS, RETURNED

TAKE: Final = b"_TAKE"
WRITE_AT: Final = 2
"""The index of the write's name in `_TAKE`."""
ZREM: Final = b"ZREM"
ZREMRANGEBYSCORE: Final = b"ZREMRANGEBYSCORE"
REMOVALS: Final = (ZREM, ZREMRANGEBYSCORE)

_OWNER: Final = struct.Struct(">HQQQ")


class Owner(NamedTuple):
    """The session of a ticket, and its serial number there."""

    bucket: int
    node: int
    start: int
    serial: int

    @classmethod
    def decode(cls, data: bytes) -> Owner:
        """Return the owner in a `_TAKE`."""
        return cls._make(_OWNER.unpack(data))


def command(owner: Owner, write: list[bytes]) -> list[bytes]:
    """Return the `_TAKE` for a write in which `popped` has found elements."""
    return [TAKE, _OWNER.pack(*owner), *write]


def call_of(tag: bytes, write: list[bytes]) -> bytes:
    """Return the call of the ticket that a write fills."""
    if write[0] in REMOVALS:  # the count only gives the reply its shape
        write = [b"ZPOPMIN", write[1], b"%d" % len(write[2:])]
    return calls.encode(tag, write)


def popped(write: list[bytes], write_reply: Any, script_reply: Any) -> list[bytes]:
    """Return the elements that a logged write has removed, if the script has returned them all.

    ZREMRANGEBYSCORE tells only their number, so a reply with as many strings stands for them.
    """
    name = write[0]
    if not (name in REMOVALS or name in PLAIN_POPS) or write_reply in (0, None, resp.NO_ARRAY, []):
        return []
    returned = [*_strings(script_reply)]
    if name == ZREMRANGEBYSCORE:
        elements = returned if len(returned) == write_reply else []
    elif name == ZREM:
        elements = write[2:]
    else:
        elements = [it[-1] for it in RETURNED[name](b"", write, write_reply).elements]
    # Half of the limit leaves room for the tag of a database, which this call lacks.
    fits = len(call_of(b"", write)) <= limits.TICKET_CALL_BYTES // 2
    return elements if fits and {*returned}.issuperset(elements) else []


def _strings(reply: Any) -> Iterator[bytes]:
    if type(reply) is bytes:
        yield reply
    elif isinstance(reply, dict):
        yield from _strings([*reply, *reply.values()])
    elif isinstance(reply, list):
        for item in reply:
            yield from _strings(item)
