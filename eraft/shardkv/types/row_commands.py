"""Rows as commands: for the log of another group, for a backup, and for any Redis.

Moves, backups and exports use this module. A string without further fields becomes a SET. Any other
row goes to eraft as it is, in an ERAFT.RESTORE, so this module needs no code for types and fields.
Only for Redis is such a row translated into ordinary commands (`made_anew`).

The root of a collection means nothing without its pages. So a backup has the commands of
`pieces.py` in its place. The first byte of a row is its flags, which are 0 for a plain string.

*Further fields* are optional numbers in a row, between its header and its value: see
`value_types.py`.
"""

import re
from collections.abc import Iterator
from typing import Final

from eraft._impl import apply, resp
from eraft._impl import row_codec as codec
from eraft.errors import ProtocolError
from eraft.schema import U63
from eraft.shardkv.types import pieces
from eraft.shardkv.types.value_types import Command, TreeType, check, fields_of, type_of

RESTORE: Final = b"ERAFT.RESTORE"
"""The command that sets a key to a row: see `eraft.shardkv.commands.copies`."""
RESTORE_ARGS: Final = 3
_SHOWN_BYTES = 60
_TIME: Final = re.compile(rb"[1-9]\d{0,18}")


def for_group(key: bytes, row: bytes | None) -> Command:
    """Return the command that copies a row to another group. `row` is None for a deleted key."""
    if row is None:
        return [b"_DROP", key]
    if row[0]:
        return [RESTORE, key, row]
    _, expiry_ms, value = codec.decode_row(row)
    return [b"_PUT", key, b"%d" % expiry_ms, value] if expiry_ms else [b"SET", key, value]


def for_backup(key: bytes, row: bytes) -> bytes:
    """Return the command that makes a key anew in eraft."""
    if row[0]:
        return encode([RESTORE, key, row])
    _, expiry_ms, value = codec.decode_row(row)
    if not expiry_ms:
        return b"*3\r\n$3\r\nSET\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n" % (len(key), key, len(value), value)
    expiry = b"%d" % expiry_ms
    return b"*5\r\n$3\r\nSET\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n$4\r\nPXAT\r\n$%d\r\n%b\r\n" % (
        *(len(key), key, len(value), value),
        *(len(expiry), expiry),
    )


def split(commands: bytes) -> Iterator[Command]:
    """Yield the arguments of well-formed commands."""
    payload = bytes(apply.COMMANDS_OFFSET) + commands
    pos = apply.COMMANDS_OFFSET
    while pos < len(payload):
        args, pos = apply.read_command(payload, pos)
        yield args


def shifted(commands: bytes, offset_ms: int) -> bytes:
    """Return commands of a backup with their absolute expiry times later by `offset_ms`."""
    if not offset_ms:
        return commands
    parts: list[bytes] = []
    for args in split(commands):
        if args[0] == pieces.FILL:
            piece = pieces.Piece.read(args)
            if piece.end == pieces.AT:
                piece = piece._replace(time_ms=_later(piece.time_ms, offset_ms))
            # Each element is a field, a value and a time. `_TIME` skips 0 and relative times.
            for at in range(2, len(piece.words), 3) if piece.has_times else ():
                if _TIME.fullmatch(piece.words[at]):
                    piece.words[at] = b"%d" % _later(int(piece.words[at]), offset_ms)
            args = piece.command()
        elif args[0].upper() == RESTORE:
            _, version, expiry_ms = codec.decode_header(args[2])
            later_ms = expiry_ms and _later(expiry_ms, offset_ms)
            args[2] = codec.patch_row(args[2], version, later_ms, 0, b"")
        elif len(args) == 5 and args[3].upper() == b"PXAT" and _TIME.fullmatch(args[4]):
            args[4] = b"%d" % _later(int(args[4]), offset_ms)
        parts.append(encode(args))
    return b"".join(parts)


def _later(expiry_ms: int, offset_ms: int) -> int:
    """Shift a time, within its range. It stays at least 1, because 0 would mean no expiry."""
    return min(max(expiry_ms + offset_ms, 1), U63)


def made_anew(args: Command) -> list[Command]:
    """Translate an ERAFT.RESTORE into commands for any Redis; raises as `check_row`."""
    check_row(args)
    _, key, row = args
    _, expiry_ms, value = codec.decode_row(row)
    commands = type_of(row[0]).commands(key, value)
    for field, number in fields_of(row):
        commands += field.commands(key, number)
    return commands + ([[b"PEXPIREAT", key, b"%d" % expiry_ms]] if expiry_ms else [])


def string_of(args: Command) -> tuple[bytes, bytes, int]:
    """Return key, value and expiry time in a command of `for_backup`; raises as `check_row`."""
    if args[0] != RESTORE:
        return args[1], args[2], int(args[4]) if args[3:] else 0
    check_row(args)
    _, expiry_ms, value = codec.decode_row(args[2])
    return args[1], value, expiry_ms


def check_restore(args: Command) -> None:
    """Raise ProtocolError if this program cannot read the row in a RESTORE; it names the key."""
    try:
        check(args[2])
    except ProtocolError as error:
        raise ProtocolError(f"the key {args[1][:_SHOWN_BYTES]!r}: {error}") from None


def check_row(args: Command) -> None:
    """Raise ProtocolError unless a client may send this RESTORE."""
    if len(args) != RESTORE_ARGS:
        raise ProtocolError("ERAFT.RESTORE has not the arguments that it needs")
    check_restore(args)
    if isinstance(type_of(args[2][0]), TreeType):  # it could refer to the pages of any other key
        raise ProtocolError("ERAFT.RESTORE takes no collections")


def encode(command: Command) -> bytes:
    """Return a command as it is sent."""
    return resp.encode_command(command)
