"""The channel for tickets between fronts and leaders, and its wire format.

A `BucketSession` sends *messages* to the leader. `TicketServer` and `Deliveries` send *notices*
back. A message goes into the log as it is, so it is checked here on arrival. Integers are
big-endian.

    TICKETS    a `_TICKETS` command, as in an entry: see `eraft.shardkv.tickets.messages`
    TICKETED   u8 notice, the head of a message, data

In an ANSWER and in OUTCOMES, the head has the group's present count of this front's evictions.
"""

import struct
from collections.abc import Callable, Sequence
from enum import IntEnum
from functools import lru_cache
from typing import Any, Final, TypeAlias

from eraft._impl import frames, resp
from eraft.errors import ProtocolError
from eraft.node.peers.channel import Channel
from eraft.node.relay import relay_frames
from eraft.shardkv.tickets import calls, messages
from eraft.shardkv.tickets.messages import CALLS_AT, HEAD, NEW, SERIAL_BYTES, TICKETS, Cause
from eraft.types import BUCKETS

HeadFields: TypeAlias = tuple[int, int, int, int, int]
"""The fields of a `messages.Head` as a plain tuple: bucket, node, start, number and evictions.

Each job needs several heads, and a named tuple is slow to make. Readers unpack it into names.
"""

_NOTICE: Final = struct.Struct(">B" + HEAD.format[1:])
_SERIAL: Final = struct.Struct(">Q")
OUTCOME: Final = struct.Struct(">QBI")
_pack_head = HEAD.pack
_pack_outcome = OUTCOME.pack
_unpack_outcome = OUTCOME.unpack_from
_OUTCOME_BYTES = OUTCOME.size


class Notice(IntEnum):
    """The kinds of a leader's notices. All but OUTCOMES answer a message."""

    ANSWER = 0
    """The message is applied. The data is `Answer.evictions_before` and `Answer.kept`, as u64s."""
    REDIRECT = 1
    """Send the message again. The data is the node that may serve the bucket, in decimal, or 0."""
    REFUSED = 2
    """The disks are too full for any entry. The data is the error."""
    BUSY = 3
    """A long command or an overload delays the answer, so no client is to time out."""
    OUTCOMES = 4
    """For each of some tickets: u64 serial number, u8 `Outcome`, u32 size, data."""


class Outcome(IntEnum):
    """What has become of a ticket."""

    FILLED = 0
    """The command is executed. The data is its reply, by `reply_codec`."""
    AGAIN = 1
    """The front has to ask for a new ticket. The data is the call for that."""
    ENDED = 2
    """The ticket waits for a consumer group that is gone. The data is the error."""
    HELD = 3
    """As FILLED, with a message of Celery whose note the group awaits. Time does not confirm it."""
    UNHELD = 4
    """As FILLED, with a message of Celery that needs no note, or has one. Only a group that does
    not look for notes sends such a message as FILLED."""


_NOTICES: Final = tuple(Notice)
_OUTCOMES: Final = tuple(Outcome)
_ANSWER = Notice.ANSWER
_DELIVERY = Notice.OUTCOMES


class TicketChannel:
    """Carries messages to leaders, and notices to fronts. A front that leads makes no frames.

    The content of an ANSWER is a sequence of numbers, and that of OUTCOMES a list of serial
    numbers with their outcome and data. Other notices have bytes.
    """

    on_message: Callable[[HeadFields, list[bytes]], None]
    """Called at the leader, with the head and the arguments of a `_TICKETS`."""
    on_notice: Callable[[int, Notice, HeadFields, Any], None]
    """Called at the front, with the leader's node id, the notice, its head and its content."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        channel.handlers[frames.TICKETS] = self._on_message_frame
        channel.handlers[frames.TICKETED] = self._on_notice_frame

    def send(self, leader: int, head: HeadFields, args: list[bytes]) -> None:
        """Send a `_TICKETS` that has this head."""
        if leader == self._channel.node_id:
            self._deliver(head, args)
        else:
            self._channel.send(leader, frames.TICKETS, resp.encode_command(args))

    def notify(self, notice: Notice, head: HeadFields, content: Any) -> None:
        """Send a notice to the front that the head names."""
        _, front, _, _, _ = head
        if front == self._channel.node_id:
            self.on_notice(front, notice, head, content)
            return
        if notice is _ANSWER:
            content = _encode_serials(content)
        elif notice is _DELIVERY:
            parts = [_pack_outcome(it, outcome, len(data)) + data for it, outcome, data in content]
            content = b"".join(parts)
        self._channel.send(front, frames.TICKETED, _NOTICE.pack(notice, *head) + content)

    def _on_message_frame(self, front: int, body: bytes) -> None:
        args = relay_frames.decode_command(body)
        if not _is_message(args):
            raise ProtocolError(f"tickets: this {args[0][:20]!r} is malformed")
        head = HEAD.unpack(args[1])
        bucket, node, start, number, _ = head
        if node != front or bucket >= BUCKETS or not (start and number):
            raise ProtocolError(f"tickets: node {front} has sent {messages.Head(*head)}")
        self._deliver(head, args)

    def _deliver(self, head: HeadFields, args: list[bytes]) -> None:
        bucket, _, _, _, _ = head
        # This node's own calls are checked too, because a wrong one would stop all replicas.
        for call in args[CALLS_AT:]:
            calls.check(call, bucket)
        self.on_message(head, args)

    def _on_notice_frame(self, node_id: int, body: bytes) -> None:
        if len(body) < _NOTICE.size or body[0] >= len(_NOTICES):
            raise ProtocolError(f"tickets: no frame begins with {body[: _NOTICE.size].hex()!r}")
        notice = _NOTICES[body[0]]
        content: Any = body[_NOTICE.size :]
        if notice is _ANSWER:
            if not content or len(content) % SERIAL_BYTES:
                raise ProtocolError(f"tickets: an answer of {len(content)} bytes")
            content = messages.decode_serials(content)
        elif notice is _DELIVERY:
            content = _decode_outcomes(content)
        self.on_notice(node_id, notice, HEAD.unpack_from(body, 1), content)


def command(
    head: HeadFields,
    new: Sequence[tuple[int, bytes]],
    done: Sequence[int],
    back: Sequence[int],
    leave: Sequence[int],
) -> list[bytes]:
    """Return the `_TICKETS` for the fields of a message. Equal calls are sent once."""
    indexes: dict[bytes, int] = {}
    fields = []
    # Each new ticket is its serial number, and the index of its call among the distinct calls.
    for serial, call in new:
        fields.append(serial)
        fields.append(indexes.setdefault(call, len(indexes)))
    tickets = _packer(len(new), NEW)(*fields)
    lists = _encode_serials(done), _encode_serials(back), _encode_serials(leave)
    return [TICKETS, _pack_head(*head), tickets, *lists, *indexes]


def without_cause(back: bytes, cause: Cause) -> bytes:
    """Return the argument `back` of a message, in which no return counts for this cause."""
    return _encode_serials([it & ~cause for it in messages.decode_serials(back)])


def _encode_serials(serials: Sequence[int]) -> bytes:
    return _packer(len(serials), _SERIAL)(*serials) if serials else b""


@lru_cache(64)
def _packer(count: int, item: struct.Struct) -> Callable[..., bytes]:
    """Return the function that packs so many items at once."""
    return struct.Struct(">" + item.format[1:] * count).pack


def _is_message(args: list[bytes]) -> bool:
    """Return whether `messages.Message.read` can read a command."""
    if len(args) < CALLS_AT or args[0] != TICKETS:
        return False
    head, new, done, back, leave = args[1:CALLS_AT]
    if len(head) != HEAD.size or len(new) % NEW.size:
        return False
    for _, index in NEW.iter_unpack(new):
        if CALLS_AT + index >= len(args):
            return False
    return not (len(done) % SERIAL_BYTES or len(back) % SERIAL_BYTES or len(leave) % SERIAL_BYTES)


def _decode_outcomes(data: bytes) -> list[tuple[int, Outcome, bytes]]:
    outcomes = []
    end = 0
    while end < len(data):
        if (start := end + _OUTCOME_BYTES) > len(data):
            raise ProtocolError(f"tickets: an outcome at byte {end} of {len(data)}")
        serial, outcome, size = _unpack_outcome(data, end)
        if (end := start + size) > len(data) or outcome >= len(_OUTCOMES):
            raise ProtocolError(f"tickets: outcome {outcome} of {size} bytes, in {len(data)}")
        outcomes.append((serial, _OUTCOMES[outcome], data[start:end]))
    return outcomes
