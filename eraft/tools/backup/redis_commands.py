"""The translation between the pieces of a backup and the commands of an export.

A backup has a collection as *pieces*, which only eraft reads. `Exporter` turns them into commands
that any Redis takes, and `Importer` turns those back into pieces. A collection is exported as:

    DEL key, <HSET | RPUSH | SADD | ZADD> key element... again and again, [PEXPIREAT key time]
        after an HSET perhaps HPEXPIREAT key time FIELDS count and all of its fields
    DEL key, SETRANGE key offset piece for each piece of a paged string, [PEXPIREAT key time]
    DEL key, RESTORE key 0 groups, XADD key id field value... for each entry,
        XSETID key id MAXDELETEDID id, XSETID key last-id ENTRIESADDED count, [PEXPIREAT key time]

The payload of RESTORE is the stream without entries. No other command makes a pending entry whose
entry is deleted, or sets the time when a consumer was seen. The highest deleted id may lie above
the last id, which a single XSETID refuses.

A *paged string* is a large string, which eraft stores in parts like a collection. The elements of a
stream come in this order: its consumer groups, then its entries (ENTRY), and at last its ids and
counts (IDS).
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, groupby
from typing import Final

from eraft.databases import CLUSTER, STANDALONE, split_key
from eraft.errors import ProtocolError
from eraft.shardkv.errors import CommandError, parse_int
from eraft.shardkv.rdb import dump_collections, dump_format
from eraft.shardkv.types import pieces, row_commands
from eraft.shardkv.types.elements import ENTRY, FORMS, IDS, Element, read_id
from eraft.shardkv.types.pieces import Cutter, Piece
from eraft.shardkv.types.value_types import (
    HASH,
    LIST,
    PAGED_STRING,
    SET,
    SORTED_SET,
    STREAM,
    Command,
)
from eraft.tools.failures import CommandFailed

_ADDS: Final = {
    HASH: b"HSET",
    LIST: b"RPUSH",
    SET: b"SADD",
    SORTED_SET: b"ZADD",
    PAGED_STRING: b"SETRANGE",
}
_TYPES: Final = {name: it for it, name in _ADDS.items()} | {b"RESTORE": STREAM}
"""The type of a collection, by the first command after its DEL."""
NAMES: Final = (b"DEL", *_TYPES, b"XADD", b"XSETID", b"HPEXPIREAT", b"PEXPIREAT")
_NO_IDS: Final = (IDS, b"0-0", b"0-0", b"0")


def library_command(code: bytes) -> bytes:
    """Return the command that loads a library of functions, and can be repeated."""
    return row_commands.encode([b"FUNCTION", b"LOAD", b"REPLACE", code])


def untagged(args: Command) -> int:
    """Take the tag off the key of a backup's command; return its database."""
    found = split_key(args[1])
    if found is None:
        raise CommandFailed(f"the key {args[1]!r} has no database: run ERAFT.STORED, then DEL")
    database, args[1] = found
    return database


class Exporter:
    """Translates the commands of a backup, in their order, for any Redis; tags become SELECT."""

    def __init__(self, mode: str = CLUSTER) -> None:
        self._has_tags = mode == STANDALONE
        self._database: int | None = None
        self._groups: list[Element] | None = None
        """The first elements of a stream, until its RESTORE is made."""

    def translate(self, commands: bytes) -> bytes:
        """Return whole commands translated; ProtocolError if this program cannot read one."""
        # Without tags, and without eraft's own two commands, there are only SETs, which stay.
        if not (self._has_tags or row_commands.RESTORE in commands or pieces.FILL in commands):
            return commands
        found = (it for args in row_commands.split(commands) for it in self._translate(args))
        return b"".join(map(row_commands.encode, found))

    def finish(self) -> bytes:
        """Return the command that selects database 0 again, for an export that may follow."""
        return row_commands.encode([b"SELECT", b"0"]) if self._database else b""

    def _translate(self, args: Command) -> Iterator[Command]:
        if self._has_tags:
            database = untagged(args)
            if database != self._database:
                self._database = database
                yield [b"SELECT", b"%d" % database]
        if args[0] == pieces.FILL:
            yield from self._of_piece(Piece.read(args))
        else:
            yield from row_commands.made_anew(args) if args[0] == row_commands.RESTORE else [args]

    def _of_piece(self, piece: Piece) -> Iterator[Command]:
        if not piece.offset:
            self._groups = []
            yield [b"DEL", piece.key]
        if piece.type is STREAM:
            yield from self._of_stream(piece)
        elif piece.type is PAGED_STRING:
            yield from ([_ADDS[PAGED_STRING], piece.key, *it] for it in piece.elements())
        elif piece.has_times:
            yield from _of_expiring_fields(piece)
        else:
            yield [_ADDS[piece.type], piece.key, *piece.words]
        if piece.time_ms:
            yield [b"PEXPIREAT", piece.key, b"%d" % piece.time_ms]

    def _of_stream(self, piece: Piece) -> Iterator[Command]:
        for element in piece.elements():
            if self._groups is not None and element[0] not in (ENTRY, IDS):
                self._groups.append(element)
                continue
            if self._groups is not None:
                payload = dump_collections.dump(STREAM, [*self._groups, _NO_IDS])
                self._groups = None
                yield [b"RESTORE", piece.key, b"0", payload]
            if element[0] == ENTRY:
                yield [b"XADD", piece.key, element[1], *element[3:]]
            else:
                _, last_id, deleted_id, added = element
                highest_id = max(last_id, deleted_id, key=read_id)
                yield [b"XSETID", piece.key, highest_id, b"MAXDELETEDID", deleted_id]
                yield [b"XSETID", piece.key, last_id, b"ENTRIESADDED", added]


def _of_expiring_fields(piece: Piece) -> Iterator[Command]:
    for time, run in groupby(piece.elements(), lambda it: it[2:]):
        pairs = [it[:2] for it in run]
        yield [b"HSET", piece.key, *chain.from_iterable(pairs)]
        if time:
            yield [b"HPEXPIREAT", piece.key, *time, *_named(pairs)]


def _named(pairs: list[Element]) -> list[bytes]:
    return [b"FIELDS", b"%d" % len(pairs), *(it[0] for it in pairs)]


class Importer:
    """Turns the commands of an `Exporter` into pieces, which unlike RPUSH are safe to retry.

    Its methods raise ProtocolError for any other commands.
    """

    def __init__(self) -> None:
        self._key: bytes | None = None
        """The collection whose DEL has come, until its last piece is made."""
        self._cutter: Cutter | None = None
        self._last: list[Element] = []
        """The elements of the last command, which may still get an expiry time."""
        self._is_whole = False
        """Whether the collection may end here."""
        self._deleted_id: bytes | None = None
        """The highest deleted id of a stream, between its two XSETID."""

    def add(self, args: Command) -> Iterator[Piece]:
        """Take one of the `NAMES`; yield the pieces that are complete with it."""
        name = args[0].upper()
        if name == b"DEL" and len(args) == 2:
            yield from self.finish()
            self._key = args[1]
        elif args[1] != self._key:
            raise ProtocolError(f"unexpected {name.decode()} without a DEL before it")
        elif name == b"PEXPIREAT" and len(args) == 3 and (time_ms := parse_int(args[2])):
            yield from self.finish(time_ms)
        elif name == b"HPEXPIREAT" and self._is_hash and args[3:] == _named(self._last):
            self._last = [(*it[:2], args[2]) for it in self._last]
        else:
            if self._cutter is None and name in _TYPES:
                self._cutter = Cutter(args[1], _TYPES[name])
            yield from self._cut_last()
            self._last = list(self._elements(name, args[2:]))
            self._is_whole = name not in (b"RESTORE", b"XADD") and self._deleted_id is None

    def finish(self, time_ms: int = 0) -> Iterator[Piece]:
        """Yield the last piece of the present collection, if there is one."""
        if self._key is not None:
            if self._cutter is None or not self._is_whole:
                raise ProtocolError("the collection before it is not complete")
            yield from self._cut_last()
            yield self._cutter.finish(time_ms)
        self._key = None
        self._cutter = None
        self._is_whole = False

    @property
    def _is_hash(self) -> bool:
        return self._cutter is not None and self._cutter.type is HASH

    def _cut_last(self) -> Iterator[Piece]:
        elements, self._last = self._last, []
        return filter(None, map(self._cutter.add, elements)) if self._cutter else iter(())

    def _elements(self, name: bytes, words: list[bytes]) -> Iterator[Element]:
        value_type = self._cutter.type if self._cutter else None
        match name, words:
            case _, [_, *_] if value_type is not None and name == _ADDS.get(value_type):
                return FORMS[value_type].split(words)
            case b"RESTORE", [b"0", payload] if value_type is STREAM:
                return _groups_in(payload)
            case b"XADD", [entry_id, *pairs] if value_type is STREAM:
                return FORMS[STREAM].split([ENTRY, entry_id, b"%d" % (len(pairs) // 2), *pairs])
            case b"XSETID", [_, b"MAXDELETEDID", deleted_id] if value_type is STREAM:
                self._deleted_id = deleted_id
                return iter(())
            case b"XSETID", [last_id, b"ENTRIESADDED", added] if self._deleted_id is not None:
                deleted_id, self._deleted_id = self._deleted_id, None
                return iter([(IDS, last_id, deleted_id, added)])
        raise ProtocolError(f"`eraft export` does not write this {name.decode()}")


def _groups_in(payload: bytes) -> Iterator[Element]:
    encoding = dump_collections.ENCODINGS.get(payload[0]) if payload else None
    if encoding is None or encoding.type is not STREAM or not dump_format.is_intact(payload):
        raise ProtocolError("`eraft export` does not write this RESTORE")
    try:
        yield from (it for it in dump_collections.load(payload, lambda _: None) if it[0] != IDS)
    except CommandError as error:
        raise ProtocolError(str(error)) from None
