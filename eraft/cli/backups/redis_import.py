"""Import of the keys of a running Redis, Valkey or Redis Cluster."""

from __future__ import annotations

import re
import ssl
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

from eraft.cli import admin
from eraft.cli.arguments import CommandFailed
from eraft.cli.backups.collection_pieces import command_of
from eraft.cli.backups.command_reader import Command, shown
from eraft.cli.backups.command_sender import CommandSender
from eraft.cli.backups.meter import Meter
from eraft.cli.backups.redis_collections import SOURCES
from eraft.cli.credentials import Credentials
from eraft.errors import ConfigError
from eraft.shardkv.types import pieces
from eraft.shardkv.types.pieces import Cutter, Piece

SCHEMES: Final = ("redis", "rediss")
_ANSWER_S: Final = 60.0
_KEYS: Final = 500
"""The COUNT of each SCAN."""
_WRONG_TYPE: Final = "WRONGTYPE"
_GONE: Final = -2
"""The answer to PTTL for a key that does not exist."""


@dataclass(slots=True)
class Left:
    """The data of the source that is not copied."""

    types: Counter[str] = field(default_factory=Counter)
    """The number of keys by type."""
    databases: Counter[int] = field(default_factory=Counter)
    """The number of keys by database."""
    libraries: dict[str, bytes] = field(default_factory=dict)
    """The code of each library of functions, by name."""
    unknown: set[str] = field(default_factory=set)
    """The commands that would show more of it, and that the user may not call."""

    def reasons(self) -> list[str]:
        """Return each kind in words, with the next step."""
        types = [f"{count} of type {name}" for name, count in sorted(self.types.items())]
        databases = [f"{count} keys in database {n}" for n, count in sorted(self.databases.items())]
        kinds = (
            ("not copied, as eraft lacks their types: {}", types),
            ("not copied: {}; copy a database with redis://HOST:PORT/NUMBER", databases),
            ("not copied: the functions of {}; use FUNCTION DUMP and RESTORE", self.libraries),
            ("more may be left, as the source refuses {}", self.unknown),
        )
        return [text.format(", ".join(sorted(items))) for text, items in kinds if items]


def copy(source: str, sender: CommandSender, meter: Meter) -> tuple[int, Left]:
    """Copy all keys of a database; return their number, and what stays behind."""
    keys, left = 0, Left()
    host, login, database = _parse(source)
    with admin.Connection(host, answer_s=_ANSWER_S, login=login) as first:
        masters = _masters(first, host)
    for master in masters:
        with _connect(master, login) as connection:
            if database:
                _select(connection, host, database)
            for names in _scan(connection):
                keys += _Batch(connection, sender, meter).copy(names, left.types)
            if database is None:
                info = _ask(connection, left, "INFO", "keyspace") or b""
                found = re.findall(rb"^db([1-9]\d*):keys=(\d+)", info, re.MULTILINE)
                left.databases.update({int(number): int(count) for number, count in found})
            for library in _ask(connection, left, "FUNCTION", "LIST", "WITHCODE") or ():
                left.libraries[library[1].decode("ascii", "backslashreplace")] = library[-1]
    return keys, left


def _select(connection: admin.Connection, host: str, database: int) -> None:
    try:
        connection.call("SELECT", database)
    except admin.Refused as error:
        raise CommandFailed(f"{host} refuses database {database}: {error}") from error


def _ask(connection: admin.Connection, left: Left, *words: str) -> Any:
    """Return the reply to a command, None if the source lacks or refuses it."""
    try:
        return connection.call(*words)
    except admin.Refused as error:
        if words[0] == "INFO" or str(error).startswith("NOPERM"):  # before Redis 7: no functions
            left.unknown.add(" ".join(words))
        return None


def _parse(source: str) -> tuple[str, Credentials, int | None]:
    """Return the address, the credentials, and the database if one is named."""
    url = urlsplit(source)
    database = dict(parse_qsl(url.query)).get("db", url.path.strip("/"))  # as in redis-py
    if url.scheme not in SCHEMES or not url.hostname or not re.fullmatch("[0-9]{0,9}", database):
        raise ConfigError(f"{source!r} is not redis://[user:password@]host:port[/database]")
    password = unquote(url.password or "").encode()
    user = unquote(url.username or "") or ("default" if password else "")
    context = ssl.create_default_context() if url.scheme == "rediss" else None
    host = f"[{url.hostname}]" if ":" in url.hostname else url.hostname
    login = Credentials(user, password, context)
    return f"{host}:{url.port or 6379}", login, int(database) if database else None


class _Master(NamedTuple):
    """A node of the source that has keys."""

    name: str
    """The cluster node id, "" for a standalone Redis."""
    addresses: tuple[str, ...]
    """Addresses to try. Behind NAT, or in a container, a node may not know its own address."""


def _masters(connection: admin.Connection, where: str) -> list[_Master]:
    """Return all masters of a Redis Cluster, or the standalone Redis."""
    try:
        slots: Any = connection.call("CLUSTER", "SLOTS")
    except admin.Refused:  # standalone
        return [_Master("", (where,))]
    asked = where.rpartition(":")[0]
    found = []
    for _first, _last, (endpoint, port, name, *more), *_replicas in slots:
        # An empty endpoint means the queried host. "?" means no host name, and then `more` may
        # have the address.
        told = (endpoint or b"").decode()
        if told == "?":
            known = dict(zip(*[iter(more[0] if more else [])] * 2, strict=True))
            told = known.get(b"ip", b"").decode()
        hosts = dict.fromkeys((f"[{told}]" if ":" in told else told or asked, asked))
        found.append(_Master(name.decode(), tuple(f"{host}:{port}" for host in hosts)))
    return list(dict.fromkeys(found)) or [_Master("", (where,))]


def _connect(master: _Master, login: Credentials) -> admin.Connection:
    """Return a connection to a master, at the first address where it answers."""
    problems = []
    for where in master.addresses:
        try:
            connection = admin.Connection(where, answer_s=_ANSWER_S, login=login)
        except admin.Unreachable as error:
            problems.append(str(error))
            continue
        if not master.name or _name(connection) in (master.name, ""):
            return connection
        connection.close()
        problems.append(f"{where}: another node answers")
    raise CommandFailed(
        f"the source names {master.addresses[0]} as one of its nodes, which cannot be reached from"
        f" here ({'; '.join(problems)}). Run this command where it can be, or have that node tell"
        " an address that can: CONFIG SET cluster-announce-ip"
    )


def _name(connection: admin.Connection) -> str:
    """Return the id of a node in its cluster, "" if it does not tell."""
    try:
        name = connection.call("CLUSTER", "MYID")
    except admin.Refused:
        return ""
    return name.decode() if isinstance(name, bytes) else ""


def _scan(connection: admin.Connection) -> Iterator[list[bytes]]:
    cursor = b"0"
    while True:
        reply: Any = connection.call("SCAN", cursor, "COUNT", _KEYS)
        cursor, names = reply
        if names:
            yield names
        if cursor == b"0":
            return


class _Batch:
    """The copying of the keys that one SCAN has returned.

    Their times to live are relative, as the clocks of the source, this machine and the group may
    all differ.
    """

    def __init__(self, connection: admin.Connection, sender: CommandSender, meter: Meter) -> None:
        self._connection = connection
        self._sender = sender
        self._meter = meter
        self._whole: list[Command] = []
        """The commands that make a key each, which are sent together."""
        self._large_keys = 0

    def copy(self, names: list[bytes], unknown: Counter[str]) -> int:
        """Copy keys, and return how many; count those of types that eraft lacks in `unknown`."""
        others, cutters = self._read_strings(names), []
        types = self._ask_all([("TYPE", it) for it in others])
        for name, kind in zip(others, map(_unless_refused, types), strict=True):
            if kind in pieces.TYPES:
                cutters.append(Cutter(name, pieces.TYPES[kind]))
            elif kind not in (b"none", b"string"):  # these have been written meanwhile
                unknown[kind.decode(errors="replace")] += 1
        firsts = [SOURCES[it.type].first(it.key) for it in cutters]
        replies = self._ask_all([*firsts, *(("PTTL", it.key) for it in cutters)])
        for cutter, first, left_ms in zip(cutters, replies, replies[len(cutters) :], strict=False):
            if _unless_refused(left_ms) != _GONE:
                self._read_collection(cutter, first, left_ms)
        self._sender.send(self._whole)
        self._meter.add(sum(len(command.data) for command in self._whole))
        return len(self._whole) + self._large_keys

    def _ask_all(self, commands: list[tuple[Any, ...]]) -> list[Any]:
        data = b"".join(admin.encode(*it) for it in commands)
        return self._connection.pipeline(data, len(commands))

    def _read_strings(self, names: list[bytes]) -> list[bytes]:
        """Return the keys that have other types."""
        replies = self._ask_all([(command, it) for it in names for command in ("PTTL", "GET")])
        others = []
        for name, left_ms, value in zip(names, replies[::2], replies[1::2], strict=True):
            if isinstance(value, admin.Refused) and str(value).startswith(_WRONG_TYPE):
                others.append(name)
            elif _unless_refused(value) is not None:
                expiry = (b"PX", b"%d" % max(left_ms, 1)) if left_ms >= 0 else ()
                self._whole.append(Command(name, admin.encode(b"SET", name, value, *expiry)))
        return others

    def _read_collection(self, cutter: Cutter, first: Any, left_ms: int) -> None:
        key, call = cutter.key, self._connection.call
        asked_again = has_elements = False

        def ask(*command: Any) -> Any:
            nonlocal asked_again
            asked_again = True
            return call(*command)

        try:
            for element in SOURCES[cutter.type].elements(ask, key, _unless_refused(first)):
                has_elements = True
                if piece := cutter.add(element):
                    cutter.offset = self._send(piece)  # a scan may return an element twice
        except admin.Refused as error:
            if call("PTTL", key) != _GONE:
                raise CommandFailed(f"the key {shown(key)} cannot be copied: {error}") from error
        if asked_again:
            left_ms = _unless_refused(call("PTTL", key))
        if left_ms == _GONE and cutter.offset:
            self._send(cutter.finish(1))  # a time long past deletes the part that was copied
        elif left_ms != _GONE and has_elements:
            last = cutter.finish(0 if left_ms < 0 else max(left_ms, 1), pieces.AFTER)
            if last.offset:
                self._send(last)
                self._large_keys += 1
            else:
                self._whole.append(command_of(last))

    def _send(self, piece: Piece) -> int:
        command = command_of(piece)
        self._meter.add(len(command.data))
        return self._sender.send_piece(command)


def _unless_refused(reply: Any) -> Any:
    if isinstance(reply, admin.Refused):
        raise reply
    return reply
