"""A running Redis, Valkey or Redis Cluster: its URL, its masters, and what INFO tells."""

from __future__ import annotations

import re
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

from eraft import limits
from eraft.cli import address, admin
from eraft.cli.arguments import CommandFailed, restated
from eraft.cli.credentials import Credentials
from eraft.errors import ConfigError

SCHEMES: Final = ("redis", "rediss")
ANSWER_S: Final = 60.0
"""As Redis's own `repl-timeout`."""
_KEYS: Final = 500
"""The COUNT of each SCAN."""
_PASSWORD: Final = re.compile("(//[^:@]*:).*@")


class Server(NamedTuple):
    """The source of an import."""

    where: str
    login: Credentials
    database: int | None
    """None unless the URL names one."""

    def connect(self) -> admin.Connection:
        """Return a new connection, which reads no more of a string than shows it too large."""
        with restated(admin.Refused, admin.Refused, f"{self.where} refuses the URL's credentials"):
            connection = admin.Connection(self.where, answer_s=ANSWER_S, login=self.login)
        connection.kept_bytes = limits.LARGEST_VALUE_BYTES + 1
        return connection

    def is_among(self, addresses: Iterable[str]) -> bool:
        """Return whether the server is at one of these addresses, by any name."""
        own = _resolved(self.where)
        return any(own & _resolved(it) for it in addresses)


def _resolved(where: str) -> set[object]:
    try:
        return {it[4] for it in socket.getaddrinfo(*address.parse(where, "address"))}
    except (OSError, UnicodeError):  # the attempt to connect says why
        return set()


def parse(source: str) -> Server:
    """Return the server that a URL names."""
    url = urlsplit(source)
    database = dict(parse_qsl(url.query)).get("db", url.path.strip("/"))  # as in redis-py
    if url.scheme not in SCHEMES or not url.hostname or not re.fullmatch("[0-9]{0,9}", database):
        raise ConfigError(
            f"{without_password(source)!r} is not redis://[user:password@]host:port[/database]"
        )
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


def without_password(url: str) -> str:
    """Return a URL as it may be shown."""
    return _PASSWORD.sub(r"\1PASSWORD@", url)


class Master(NamedTuple):
    """A node of the source that has keys."""

    name: str
    """The cluster node id, "" for a standalone Redis."""
    addresses: tuple[str, ...]
    """Addresses to try. Behind NAT, or in a container, a node may not know its own address."""


def masters(server: Server) -> list[Master]:
    """Return all masters of a Redis Cluster, or the standalone Redis."""
    where = server.where
    with server.connect() as connection:
        try:
            slots: Any = connection.call("CLUSTER", "SLOTS")
        except admin.Refused as error:
            if str(error).startswith("NOAUTH"):
                raise CommandFailed(
                    f"the source requires a password: give it as redis://[USER]:PASSWORD@{where}"
                ) from error
            return [Master("", (where,))]  # standalone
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
        found.append(Master(name.decode(), tuple(f"{host}:{port}" for host in hosts)))
    return list(dict.fromkeys(found)) or [Master("", (where,))]


def connect(master: Master, login: Credentials) -> admin.Connection:
    """Return a connection to a master, at the first address where it answers."""
    problems = []
    for where in master.addresses:
        try:
            connection = Server(where, login, None).connect()
        except admin.Unreachable as error:
            problems.append(str(error))
            continue
        if not master.name or _name(connection) in (master.name, ""):
            return connection
        connection.close()
        problems.append(f"{where}: another node answers")
    raise CommandFailed(
        f"the source names {master.addresses[0]} as one of its nodes, which cannot be reached from"
        f" here ({'; '.join(problems)}). Run this command on a host that reaches it, or let that"
        " node announce another address: CONFIG SET cluster-announce-ip"
    )


def _name(connection: admin.Connection) -> str:
    """Return the id of a node in its cluster, "" if it does not tell."""
    try:
        name = connection.call("CLUSTER", "MYID")
    except admin.Refused:
        return ""
    return name.decode() if isinstance(name, bytes) else ""


def scan(connection: admin.Connection) -> Iterator[list[bytes]]:
    cursor = b"0"
    while True:
        reply: Any = connection.call("SCAN", cursor, "COUNT", _KEYS)
        cursor, names = reply
        if names:
            yield names
        if cursor == b"0":
            return


def select(connection: admin.Connection, database: int) -> None:
    """Select a database that the source has."""
    with restated(admin.Refused, CommandFailed, f"{connection.where} refuses database {database}"):
        connection.call("SELECT", database)


def ask_all(connection: admin.Connection, commands: list[tuple[Any, ...]]) -> list[Any]:
    """Return the replies to a pipeline, some of which may be `Refused`."""
    return connection.pipeline(b"".join(admin.encode(*it) for it in commands), len(commands))


def clock_ahead_ms(ask_time: Callable[[], Any]) -> int:
    """Return how far the wall clock of a server is ahead of this one; 0 if it refuses TIME."""
    try:
        ask_time()  # this may have to connect first
        before_ms, reply = now_ms(), ask_time()
    except admin.Refused:
        return 0
    return int(reply[0]) * 1000 + int(reply[1]) // 1000 - (before_ms + now_ms()) // 2


def now_ms() -> int:
    """Return the wall clock of this machine."""
    return time.time_ns() // 1_000_000


class Info(dict[str, str]):
    """The fields of a reply to INFO."""

    @classmethod
    def read(cls, reply: Any) -> Info:
        """Return the fields of a reply, none for None."""
        lines = (it.partition(":") for it in (reply or b"").decode(errors="replace").splitlines())
        return cls((name, value) for name, colon, value in lines if colon)

    def number(self, name: str) -> int:
        """Return a field that is a whole number, 0 if it is missing."""
        return int(value) if (value := self.get(name, "")).isdecimal() else 0

    def records(self, prefix: str) -> dict[str, dict[str, str]]:
        """Return the fields such as `db0:keys=1,expires=0`, by the rest of their names."""
        return {
            name.removeprefix(prefix): dict(it.partition("=")[::2] for it in value.split(","))
            for name, value in self.items()
            if name.startswith(prefix) and "=" in value
        }

    @property
    def sizes(self) -> dict[int, int]:
        """The number of keys by database."""
        found = self.records("db")  # Redis 8 also has such fields as db0_distrib_strings_sizes
        return {int(number): int(it["keys"]) for number, it in found.items() if number.isdecimal()}

    @property
    def name(self) -> str:
        """The product and its version."""
        valkey = self.get("valkey_version")
        return f"Valkey {valkey}" if valkey else f"Redis {self.get('redis_version', '?')}"

    @property
    def is_before_7(self) -> bool:
        """Whether the server is older than Redis 7."""
        return bool(re.match(r"[1-6]\.", self.get("redis_version", "")))
