"""Streaming parser for the RESP commands in backups and exports.

Strings are SETs. For other keys, backups have ERAFT.FILL and ERAFT.RESTORE, and exports have those
of `redis_commands.py`. An export begins and ends with a mark: an ECHO, which any Redis takes.
Only between these may it have SELECT and FUNCTION.

ERAFT.FILL carries one *piece* of a collection, which may be too large for one command.
ERAFT.RESTORE carries a whole key in its stored form.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import BinaryIO, Final, NamedTuple

from eraft.errors import ConfigError
from eraft.shardkv.types import pieces, row_commands
from eraft.tools.backup import redis_commands

_READ_BYTES: Final = 4 * 1024 * 1024
SELECT = b"SELECT"
FUNCTION = b"FUNCTION"
_OTHERS: Final = (SELECT, FUNCTION, pieces.FILL, row_commands.RESTORE, *redis_commands.NAMES)
_NAMES: Final = [b"$%d\r\n%b\r\n$" % (len(it), it) for it in (b"SET", *_OTHERS)]
_HEAD: Final = re.compile(
    rb"\*([2-9]|[1-9]\d{1,6})\r\n(?:%b|(%b))(\d{1,8})\r\n"
    % (re.escape(_NAMES[0]), b"|".join(map(re.escape, _NAMES[1:]))),
    re.IGNORECASE,
)
"""A command up to its key. Captures the word count, the name unless SET, and the key's length."""
_NEXT: Final = re.compile(rb"\r\n\$(\d{1,9})\r\n")
"""The bytes between two arguments."""
_HEADER_BYTES: Final = 48
"""An upper bound on the length of `_HEAD` and `_NEXT` matches."""
_SHOWN_BYTES: Final = 20

BEGIN_MARK: Final = row_commands.encode([b"ECHO", b"eraft export begins"])
END_MARK: Final = row_commands.encode([b"ECHO", b"eraft export ends"])

_LINE_ENDS: Final = (
    "git or an editor has changed its line endings, which corrupts the values: use the original,"
    " and mark such files as binary (*.resp -text in .gitattributes)"
)
_FOREIGN: Final = (
    (b"\x1f\x8b", "it is compressed: zcat FILE | eraft import -"),
    (b"\x28\xb5\x2f\xfd", "it is compressed: zstdcat FILE | eraft import -"),
    (b"\xfd7zXZ", "it is compressed: xzcat FILE | eraft import -"),
    (b"eraft-backup\0", "this is a backup: eraft backup restore - < FILE"),
    ((b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"), "an editor or a shell has saved it as text"),
    (tuple(b"*%d%b" % (n, end) for n in (2, 3, 5) for end in (b"\n", b"\r\r")), _LINE_ENDS),
)
"""The first bytes of files that are given by mistake, each with the advice for the user."""


class Damaged(ConfigError):
    """A backup or a file of commands that cannot be used."""


class Command(NamedTuple):
    """A command as it is sent."""

    key: bytes
    data: bytes
    name: bytes = b""
    """The command's name in upper case; empty for a SET."""
    begins_key: bool = True
    ends_key: bool = True
    """Neither is true of a piece in the middle of a collection."""


class Marks:
    """The marks that a file has had so far. It may have several exports, one after the other."""

    def __init__(self) -> None:
        self.seen = False
        self.open = False
        """Whether an export has begun, and not ended."""
        self.cut = False
        """Whether an export is truncated: two begin marks, or two end marks, came in a row."""

    def skip(self, data: bytes, start: int) -> int:
        """Return the offset behind the marks and blank lines at `start`."""
        while True:
            if data.startswith(BEGIN_MARK, start):
                self.cut = self.cut or self.open
                self.seen = True
                self.open = True
                start += len(BEGIN_MARK)
            elif data.startswith(END_MARK, start):
                self.cut = self.cut or not self.open
                self.open = False
                start += len(END_MARK)
            elif data[start : start + 1].isspace():
                start += 1
            else:
                return start


def commands(
    file: BinaryIO, name: str, on_read: Callable[[bytes], None], marks: Marks | None = None
) -> Iterator[list[Command]]:
    """Yield all commands in batches; Damaged names the offset of the first invalid byte."""
    marks = marks or Marks()
    offset = 0
    rest = b""
    is_wrong = False
    while data := file.read(_READ_BYTES):
        on_read(data)
        rest += data
        found, end, is_wrong = _split(rest, marks)
        yield found
        offset = offset + end
        rest = rest[end:]
        if is_wrong or marks.cut:
            break
    if rest and not marks.cut:
        foreign = [why for start, why in _FOREIGN if not offset and rest.startswith(start)]
        raise Damaged(f"{name}: byte {offset}: {foreign[0] if foreign else _why(rest, is_wrong)}")
    if marks.open or marks.cut:
        raise Damaged(f"{name}: byte {offset}: the export is not complete: the file is truncated")


def _why(rest: bytes, is_wrong: bool) -> str:
    """Return why the remaining data is invalid or truncated."""
    count = rest[1:_HEADER_BYTES].partition(b"\r")[0]
    starts = (b"*%b\r\n%b" % (count, name) for name in _NAMES if count.isdigit() or not count)
    is_command = any(start.startswith(rest[: len(start)].upper()) for start in starts)
    if is_command and is_wrong:
        return "this command is damaged; git or an editor may have changed its line endings"
    if is_command or BEGIN_MARK.startswith(rest) or END_MARK.startswith(rest):
        return "this command is not complete: the end is missing"
    return (
        "this is neither an RDB file nor a command that `eraft export` writes:"
        f" {rest[:_SHOWN_BYTES]!r}"
    )


def _split(data: bytes, marks: Marks) -> tuple[list[Command], int, bool]:
    """Return the leading commands, their end offset, and whether invalid data follows."""
    found: list[Command] = []
    size_bytes = len(data)
    start = 0
    while head := _HEAD.match(data, start) or _HEAD.match(data, start := marks.skip(data, start)):
        if marks.cut:  # the next command would end a collection that may be cut off
            break
        # These are the bounds of the key. The loop skips the arguments after it.
        first, last = head.end(), head.end() + int(head[3])
        end = last
        for _ in range(int(head[1]) - 2):
            argument = _NEXT.match(data, end)
            if argument is None:
                # The data is invalid if a whole header would have fitted. Otherwise more may come.
                return found, start, size_bytes >= end + _HEADER_BYTES
            end = argument.end() + int(argument[1])
        end += 2
        if data[end - 2 : end] != b"\r\n":
            return found, start, size_bytes >= end
        name = head[2].split()[1].upper() if head[2] else b""
        if name in (SELECT, FUNCTION) and not marks.open:
            return found, start, True
        found.append(Command(data[first:last], data[start:end], name))
        start = end
    return found, start, size_bytes >= start + _HEADER_BYTES
