"""The wire format of the relay.

`Relays` encodes these frames, and decodes the answers. `BatchServer` decodes the requests. The
bytes come from another node, so each decoder raises ProtocolError if they are malformed. Integers
are little-endian, and commands are encoded as in an entry.

    RELAY       attempt, u64 revision of the users, u32 size of the commands, commands, appendix
    RELAYED     attempt, u8 answer, u32 gid, u64 index of that group's last events, data
    NEXT_PIECE  attempt, u64 size of the pieces so far

An attempt is u8 kind, u8 database, u64 start, u64 number of the batch, u64 number of the attempt.
The appendix may be empty. That of writes is an array of the texts of scripts. That of reads is
their witness: u32 gid, u64 replica id, u64 term. A batch may have three commands that no log has:

    _AS user sha1s [serial] command
                        execute the command on a write set, as that user, with these cached scripts.
                        A script that pops takes the ticket with this serial number, in decimal
    _LOOK command       whether a blocking command would get something, or its resolved ids
    _PIECES protocol    the reply to the next command may come in pieces, in RESP2 or RESP3
"""

import struct
from collections.abc import Iterator
from enum import IntEnum
from typing import Any, Final, TypeAlias

from eraft import limits
from eraft._impl import apply, reply_codec, resp
from eraft.databases import DATABASES
from eraft.errors import InvariantViolation, ProtocolError

WRITES: Final = 0
READS: Final = 1
LONG_READS: Final = 2
"""The kinds of batches. Reads of several turns have their own, so that they delay no others."""
KINDS: Final = LONG_READS + limits.RELAY_LONG_QUEUES
"""The number of kinds. Each one from LONG_READS on is a queue of long reads."""

AS: Final = b"_AS"
SERIAL_AT: Final = 3
PROBE: Final = b"_LOOK"
PIECES: Final = {it: resp.encode_command([b"_PIECES", b"%d" % it]) for it in (2, 3)}
"""By protocol: the command with which a batch of long reads may begin. It has no reply."""
SHA1_CHARS: Final = 40

AttemptId: TypeAlias = tuple[int, int, int, int, int]
"""Kind, database, start, batch number and attempt number. Within one start, newer is greater.

Each batch needs several of these, and a named tuple is slow to make. Readers unpack it into names.
"""
Witness: TypeAlias = tuple[int, int, int]
"""The gid, the id and the term of the front's replica: see `eraft.raft.read_index`."""

_REQUEST: Final = struct.Struct("<BBQQQQI")
_WITNESS: Final = struct.Struct("<IQQ")
_ANSWER: Final = struct.Struct("<BBQQQBIQ")
_NEXT_PIECE: Final = struct.Struct("<BBQQQQ")
_PIECE: Final = struct.Struct("<QQ")
_SERIAL_DIGITS: Final = 19  # a number of so many digits fits a u64


class Answer(IntEnum):
    """A leader's answer. A front takes DONE from any attempt, the others only from its newest."""

    DONE = 0
    """The first commands, or all, are executed. The data is their replies, by `reply_codec`."""
    UNLOGGED = 1
    """Like DONE, for a first attempt that has written nothing, and so is not in the log."""
    AGAIN = 2
    """Send the batch again. The data may name the node that serves the database, in decimal."""
    REFUSED = 3
    """This attempt has no effect. The data is the error for all of its commands."""
    NO_SCRIPT = 4
    """The leader lacks a script. Send the batch again, with the texts."""
    TOO_LONG = 5
    """The first read needs several turns, and so belongs in a queue of long reads."""
    WORKING = 6
    """The leader has the batch, so the front need not repeat it. Another answer follows."""
    BUSY = 7
    """Like WORKING, but the delay is a long command or other batches: no client is to time out."""
    PIECE = 8
    """A piece of the reply to the first command: u64 its offset, u64 the size behind it, bytes."""


_ANSWERS: Final = tuple(Answer)


def encode_request(
    attempt: AttemptId,
    users: int,
    commands: bytes,
    scripts: list[bytes],
    witness: Witness | None = None,
) -> bytes:
    """Return the body of a RELAY frame. Only writes have scripts, and only reads a witness."""
    body = _REQUEST.pack(*attempt, users, len(commands)) + commands
    if witness is not None:
        return body + _WITNESS.pack(*witness)
    return body + resp.encode_command(scripts) if scripts else body


def decode_request(body: bytes) -> tuple[AttemptId, int, bytes, list[bytes], Witness | None]:
    """Return the arguments with which `encode_request` has made a RELAY frame."""
    _check_head(body, _REQUEST.size)
    kind, database, start, number, attempt, users, size_bytes = _REQUEST.unpack_from(body)
    end = _REQUEST.size + size_bytes
    if end > len(body):
        raise ProtocolError(f"relay: {size_bytes} bytes of commands in a frame of {len(body)}")
    scripts: list[bytes] = []
    witness = None
    if end < len(body) and kind == WRITES:
        scripts = decode_command(body[end:])
    elif end < len(body):
        witness = _decode_witness(body[end:])
    commands = body[_REQUEST.size : end]
    return (kind, database, start, number, attempt), users, commands, scripts, witness


def _decode_witness(appendix: bytes) -> Witness:
    if len(appendix) != _WITNESS.size:
        raise ProtocolError(f"relay: no witness has {len(appendix)} bytes")
    return _WITNESS.unpack(appendix)


def encode_answer(
    attempt: AttemptId, answer: Answer, data: bytes, gid: int = 0, events_index: int = 0
) -> bytes:
    """Return the body of a RELAYED frame. Only fronts of protocol 3 read the last two fields."""
    return _ANSWER.pack(*attempt, answer, gid, events_index) + data


def decode_answer(body: bytes) -> tuple[AttemptId, Answer, bytes]:
    """Return attempt, answer and data of a RELAYED frame; ProtocolError if it is malformed."""
    _check_head(body, _ANSWER.size)
    kind, database, start, number, attempt, answer, _, _ = _ANSWER.unpack_from(body)
    if answer >= len(_ANSWERS):
        raise ProtocolError(f"relay: no answer {answer}")
    return (kind, database, start, number, attempt), _ANSWERS[answer], body[_ANSWER.size :]


def check_serial(wrapper: list[bytes]) -> None:
    """Raise ProtocolError unless an `_AS` has a serial number."""
    serial = wrapper[SERIAL_AT] if len(wrapper) == SERIAL_AT + 2 else b""
    if len(serial) > _SERIAL_DIGITS or not serial.isdigit():
        raise ProtocolError(f"relay: {AS!r} with {[it[:20] for it in wrapper[1:6]]}")


def with_ticket(encoded: bytes) -> bytes:
    """Mark the encoded reply of a script that has taken its ticket, as `[NO_ARRAY, reply]`."""
    return b"*2\r\n%b%b" % (reply_codec.encode(resp.NO_ARRAY), encoded)


def has_ticket(reply: Any) -> bool:
    """Return whether a decoded reply is from `with_ticket`. No script can return NO_ARRAY."""
    return type(reply) is list and len(reply) == 2 and reply[0] is resp.NO_ARRAY


def encode_piece(offset: int, left_bytes: int, piece: bytes) -> bytes:
    """Return the data of `Answer.PIECE`."""
    return _PIECE.pack(offset, left_bytes) + piece


def decode_piece(data: bytes) -> tuple[int, int, bytes]:
    """Return the offset of a piece, the size of the reply behind it, and its bytes."""
    if len(data) <= _PIECE.size:
        raise ProtocolError(f"relay: no piece has {len(data)} bytes")
    offset, left_bytes = _PIECE.unpack_from(data)
    return offset, left_bytes, data[_PIECE.size :]


def encode_next_piece(attempt: AttemptId, offset: int) -> bytes:
    """Return the body of a NEXT_PIECE frame."""
    return _NEXT_PIECE.pack(*attempt, offset)


def decode_next_piece(body: bytes) -> tuple[AttemptId, int]:
    """Return the attempt of a NEXT_PIECE frame, and the offset of the piece that it asks for."""
    _check_head(body, _NEXT_PIECE.size)
    kind, database, start, number, attempt, offset = _NEXT_PIECE.unpack_from(body)
    return (kind, database, start, number, attempt), offset


def _check_head(body: bytes, size_bytes: int) -> None:
    if len(body) < size_bytes or body[0] >= KINDS or body[1] >= DATABASES:
        raise ProtocolError(f"relay: no frame begins with {body[:size_bytes].hex()!r}")


def read_command(data: bytes, offset: int) -> tuple[list[bytes], int]:
    """Return the command at an offset, and its end; ProtocolError if it is malformed."""
    try:
        return apply.read_command(data, offset)
    except InvariantViolation as error:
        raise ProtocolError(f"relay: {error}") from None


def first_commands(commands: bytes, max_bytes: int, max_count: int | None) -> bytes:
    """Return as many commands of a batch as these limits allow, but at least one.

    A batch that is repeated after a timeout has none.
    """
    if not commands or (len(commands) <= max_bytes and max_count is None):
        return commands
    _, end = read_command(commands, 0)
    count = 1
    while end < len(commands) and count != max_count:
        _, next_end = read_command(commands, end)
        if next_end > max_bytes:
            break
        end = next_end
        count += 1
    return commands[:end]


def decode_command(data: bytes) -> list[bytes]:
    """Return the arguments of an encoded command; ProtocolError unless it is exactly one."""
    args, end = read_command(data, 0)
    if end != len(data):
        raise ProtocolError(f"relay: {data[:40]!r} is not one command")
    return args


def split(data: bytes) -> Iterator[list[bytes]]:
    """Yield the commands of a frame; ProtocolError at one that is malformed."""
    offset = 0
    while offset < len(data):
        args, offset = read_command(data, offset)
        yield args
