"""Import of the keys of a running Redis, Valkey or Redis Cluster."""

from __future__ import annotations

import re
import socket
import ssl
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

from eraft.cli import address, admin
from eraft.cli.arguments import CommandFailed
from eraft.cli.backups.command_reader import shown
from eraft.cli.backups.destination import Destination
from eraft.cli.backups.left_behind import PRODUCER_IDS, LeftBehind, of_type
from eraft.cli.backups.redis_collections import SOURCES, Ask, has_producer_ids, with_field_ttls
from eraft.cli.credentials import Credentials
from eraft.databases import DATABASES
from eraft.errors import ConfigError
from eraft.shardkv.types import pieces
from eraft.shardkv.types.elements import Element
from eraft.shardkv.types.pieces import Cutter, Piece
from eraft.shardkv.types.value_types import HASH, STREAM

SCHEMES: Final = ("redis", "rediss")
_ANSWER_S: Final = 60.0
_KEYS: Final = 500
"""The COUNT of each SCAN."""
_WRONG_TYPE: Final = "WRONGTYPE"
_GONE: Final = -2
"""The answer to PTTL for a key that does not exist."""
_KEY_COUNTS: Final = re.compile(rb"^db(\d+):keys=(\d+)", re.MULTILINE)
_FIELDS_EXPIRE: Final = re.compile(rb",(subexpiry|keys_with_volatile_items)=[1-9]")
"""In INFO of Redis and of Valkey."""


class Server(NamedTuple):
    """The source of an import."""

    where: str
    login: Credentials
    database: int | None
    """None unless the URL names one."""

    def is_among(self, addresses: Iterable[str]) -> bool:
        """Return whether the server is at one of these addresses, by any name."""
        own = _resolved(self.where)
        return any(own & _resolved(it) for it in addresses)


def _resolved(where: str) -> set[object]:
    try:
        return {it[4] for it in socket.getaddrinfo(*address.parse(where, "address"))}
    except (OSError, UnicodeError):  # the attempt to connect says why
        return set()


def copy(server: Server, destination: Destination) -> None:
    """Copy the keys and the functions."""
    with admin.Connection(server.where, answer_s=_ANSWER_S, login=server.login) as first:
        masters = _masters(first, server.where)
    libraries: set[bytes] = set()
    for master in masters:
        with _connect(master, server.login) as connection:
            _copy_keys(connection, destination)
            listed = _ask(connection, destination.left, "FUNCTION", "LIST", "WITHCODE")
            libraries.update(library[-1] for library in listed or ())
    for code in sorted(libraries):
        destination.add_library(code)


def _copy_keys(connection: admin.Connection, destination: Destination) -> None:
    info = _ask(connection, destination.left, "INFO", "keyspace") or b""
    copier = _Copier(connection, destination, fields_expire=bool(_FIELDS_EXPIRE.search(info)))
    sizes = _sizes(connection, info) if destination.only is None else {destination.only: 0}
    for database, keys in sorted(sizes.items()):
        destination.select(database)
        if destination.admit(keys):
            if database:
                _select(connection, database)
            for names in _scan(connection):
                copier.copy(names)


def _sizes(connection: admin.Connection, info: bytes) -> dict[int, int]:
    """Return the number of keys by database. eraft's own INFO may lack the last second."""
    sizes = {0: 0} | {int(number): int(keys) for number, keys in _KEY_COUNTS.findall(info)}
    with suppress(admin.Refused):  # the source has no more databases
        for database in sorted(range(DATABASES) - sizes.keys()):
            connection.call("SELECT", database)
            keys: Any = connection.pipeline(admin.encode("DBSIZE"), 1)[0]
            _select(connection, 0)
            if _unless_refused(keys):
                sizes[database] = keys
    return sizes


def _select(connection: admin.Connection, database: int) -> None:
    try:
        connection.call("SELECT", database)
    except admin.Refused as error:
        raise CommandFailed(f"{connection.where} refuses database {database}: {error}") from error


def _ask(connection: admin.Connection, left: LeftBehind, *words: str) -> Any:
    """Return the reply to a command, None if the source lacks or refuses it."""
    try:
        return connection.call(*words)
    except admin.Refused as error:
        if words[0] == "INFO" or str(error).startswith("NOPERM"):  # before Redis 7: no functions
            left.notes.add(f"possibly more, as the source refuses {' '.join(words)}: allow it")
        return None


def parse(source: str) -> Server:
    """Return the server that a URL names."""
    url = urlsplit(source)
    database = dict(parse_qsl(url.query)).get("db", url.path.strip("/"))  # as in redis-py
    if url.scheme not in SCHEMES or not url.hostname or not re.fullmatch("[0-9]{0,9}", database):
        raise ConfigError(f"{source!r} is not redis://[user:password@]host:port[/database]")
    password = unquote(url.password or "").encode()
    user = unquote(url.username or "") or ("default" if password else "")
    context = ssl.create_default_context() if url.scheme == "rediss" else None
    host = f"[{url.hostname}]" if ":" in url.hostname else url.hostname
    login = Credentials(user, password, context)
    try:
        port = url.port or 6379
    except ValueError:
        raise ConfigError(f"the port of {host} is not a number from 1 to 65535") from None
    return Server(f"{host}:{port}", login, int(database) if database else None)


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
    except admin.Refused as error:
        if str(error).startswith("NOAUTH"):
            raise CommandFailed(
                f"the source wants a password: name it as redis://[USER]:PASSWORD@{where}"
            ) from error
        return [_Master("", (where,))]  # standalone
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


class _Copier:
    """The copying of the keys that SCAN returns.

    Their times to live are relative, as the clocks of the source, this machine and the group may
    all differ.
    """

    def __init__(
        self, connection: admin.Connection, destination: Destination, *, fields_expire: bool
    ) -> None:
        self._connection = connection
        self._destination = destination
        self._fields_expire = fields_expire

    def copy(self, names: list[bytes]) -> None:
        """Copy keys of the selected database."""
        others, cutters = self._read_strings(names), []
        types = self._ask_all([("TYPE", it) for it in others])
        for name, kind in zip(others, map(_unless_refused, types), strict=True):
            if kind in pieces.TYPES:
                cutters.append(Cutter(name, pieces.TYPES[kind]))
            elif kind != b"none":
                self._destination.leave(name, of_type(kind.decode(errors="replace")))
        firsts = [SOURCES[it.type].first(it.key) for it in cutters]
        replies = self._ask_all([*firsts, *(("PTTL", it.key) for it in cutters)])
        for cutter, first, left_ms in zip(cutters, replies, replies[len(cutters) :], strict=False):
            if _unless_refused(left_ms) != _GONE:
                self._read_collection(cutter, first, left_ms)
        self._destination.flush()

    def _ask_all(self, commands: list[tuple[Any, ...]]) -> list[Any]:
        data = b"".join(admin.encode(*it) for it in commands)
        return self._connection.pipeline(data, len(commands))

    def _read_strings(self, names: list[bytes]) -> list[bytes]:
        """Return the keys that have other types, or are too large for one command."""
        small, others = list[bytes](), list[bytes]()
        for name, size in zip(names, self._ask_all([("STRLEN", it) for it in names]), strict=True):
            fits = isinstance(size, int) and size <= self._destination.max_value_bytes
            (small if fits else others).append(name)
        replies = self._ask_all([(command, it) for it in small for command in ("PTTL", "GET")])
        for name, left_ms, value in zip(small, replies[::2], replies[1::2], strict=True):
            if isinstance(value, admin.Refused) and str(value).startswith(_WRONG_TYPE):
                others.append(name)
            elif _unless_refused(value) is not None:
                time_ms = max(left_ms, 1) if left_ms >= 0 else 0
                self._destination.add_string(name, value, time_ms, pieces.AFTER)
        return others

    def _read_collection(self, cutter: Cutter, first: Any, left_ms: int) -> None:
        key, call = cutter.key, self._connection.call
        asked_again = False

        def ask(*command: Any) -> Any:
            nonlocal asked_again
            asked_again = True
            return call(*command)

        def last() -> Piece | None:
            ttl_ms = _unless_refused(call("PTTL", key)) if asked_again else left_ms
            if ttl_ms == _GONE:
                return None
            return cutter.finish(0 if ttl_ms < 0 else max(ttl_ms, 1), pieces.AFTER)

        self._destination.add_collection(cutter, self._elements(ask, cutter, first), last)

    def _elements(self, ask: Ask, cutter: Cutter, first: Any) -> Iterator[Element]:
        key = cutter.key
        try:
            elements = SOURCES[cutter.type].elements(ask, key, _unless_refused(first))
            if cutter.type is HASH and self._fields_expire:
                elements = with_field_ttls(ask, key, elements)
            yield from elements
            if cutter.type is STREAM and has_producer_ids(ask, key):
                self._destination.left.notes.add(PRODUCER_IDS)
        except admin.Refused as error:
            if ask("PTTL", key) != _GONE:
                raise CommandFailed(f"the key {shown(key)} cannot be copied: {error}") from error


def _unless_refused(reply: Any) -> Any:
    if isinstance(reply, admin.Refused):
        raise reply
    return reply
