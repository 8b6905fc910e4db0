"""The source of an import: a running Redis, Valkey or Redis Cluster.

`parse` makes a `Server` from a URL. A `Master` is one of its nodes that has keys, and `Info` is a
parsed reply to INFO. The import, the live import and `eraft check-redis` all connect through here.
"""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

from eraft.errors import ConfigError, EraftError
from eraft.net.ports.advertised import format_address
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.credentials import Credentials
from eraft.tools.failures import CommandFailed, restated
from eraft.tools.files import password_files
from eraft.tools.importer.access import tls, url
from eraft.tools.importer.access.connection import Connection, Dialing, is_socket
from eraft.tools.settings import address
from eraft.tools.times import now_ms

PASSWORD_VARIABLE: Final = "ERAFT_SOURCE_PASSWORD"
ANSWER_S: Final = 60.0
"""The default timeout for the source's replies. It equals Redis's own `repl-timeout`."""
_LONGEST_WAIT_S: Final = 86400.0
"""The greatest timeout that the URL can set."""
_KEYS: Final = 500
"""The COUNT of each SCAN."""


class Sentinel(NamedTuple):
    """The means to ask a sentinel for the source's address."""

    master_name: str
    login: Credentials


class Server(NamedTuple):
    """The source of an import."""

    where: str
    """host:port, or the path of a Unix socket. If `sentinel` is set, this is the sentinel's."""
    login: Credentials
    database: int | None
    """None unless the URL names one."""
    dialing: Dialing
    sentinel: Sentinel | None
    url: str
    """The URL without its secrets, for messages."""

    @property
    def name(self) -> str:
        """What tells it from other servers, whatever the login."""
        return f"{self.sentinel.master_name} at {self.where}" if self.sentinel else self.where

    def connect(self) -> admin.Connection:
        """Return a new connection. A sentinel is asked each time, as the master may change."""
        where = self.where if self.sentinel is None else self._ask_sentinel(self.sentinel)
        return self.connect_to(where)

    def connect_to(self, where: str) -> admin.Connection:
        """Return a new connection to another server of the source, with the same options."""
        return Connection(where, self.login, self.dialing)

    def _ask_sentinel(self, sentinel: Sentinel) -> str:
        try:
            with Connection(self.where, sentinel.login, self.dialing) as connection:
                found: Any = connection.call(
                    "SENTINEL", "GET-MASTER-ADDR-BY-NAME", os.fsencode(sentinel.master_name)
                )
                if found is None:
                    raise _unnamed_master(connection, f" that knows no {sentinel.master_name}")
        except admin.Refused as error:
            raise CommandFailed(
                f"{self.where} does not name the master: {error}. With master_name, the URL's host"
                " is a sentinel, whose login is sentinel_username and sentinel_password"
            ) from None
        return format_address(found[0].decode(), int(found[1]))

    def is_in(self, cluster_id: str, addresses: Iterable[str]) -> bool:
        """Return whether the server is a node of the cluster with this id and these addresses."""
        own = {self.where}
        # The import says why the source does not answer.
        with suppress(EraftError), self.connect() as connection:
            own.add(connection.where)
            info = Info.read(connection.call("INFO"))
            if info.get("cluster_id") == cluster_id:  # not enough: all of `eraft dev` share one
                own.add(f"{_host_of(connection.where)}:{info.number('tcp_port')}")
        return bool(_resolved(own) & _resolved(addresses))


def _unnamed_master(sentinel: admin.Connection, remark: str = "") -> ConfigError:
    listed: Any = sentinel.call("SENTINEL", "MASTERS")
    names = " or ".join(it[it.index(b"name") + 1].decode(errors="replace") for it in listed)
    return ConfigError(
        f"{sentinel.where} is a sentinel{remark}: name one of its masters in the URL's query, as"
        f" master_name={names or 'NAME'}"
    )


def _host_of(where: str) -> str:
    return "localhost" if is_socket(where) else where.rpartition(":")[0]


def _resolved(addresses: Iterable[str]) -> set[object]:
    found: set[object] = set()
    for where in addresses:
        with suppress(OSError, UnicodeError, ConfigError):  # the attempt to connect says why
            found.update(it[4] for it in socket.getaddrinfo(*address.parse(where, "address")))
    return found


def parse(source: str, password_file: str | None = None) -> Server:
    """Return the server that a URL names.

    If the URL has no password, that in `password_file` is used, or else that in the environment.
    """
    where, is_tls, options, shown = url.read(source)
    if password_file and "password" in options:
        raise ConfigError(f"the URL has a password, and so has {password_file}: give only one")
    if password_file:
        options["password"] = os.fsdecode(password_files.read(password_file).text)
    options.setdefault("password", os.environ.get(PASSWORD_VARIABLE, ""))
    context = tls.context(options) if is_tls else None

    def login(prefix: str) -> Credentials:
        password = os.fsencode(options.get(f"{prefix}password", ""))
        user = options.get(f"{prefix}username", "default" if password else "")
        return Credentials(user, password, context)

    def wait_s(name: str, default_s: float) -> float:
        """Return a timeout. The URL can only raise it, as an application's is too short here."""
        return min(max(default_s, options.read(name, float, "seconds") or 0), _LONGEST_WAIT_S)

    name = options.get("master_name")
    if not name and options.keys() & {"sentinel_username", "sentinel_password"}:
        raise ConfigError("sentinel_username and sentinel_password in the URL need master_name")
    database = options.read("db", _database, "the number of a database, as in /0 or ?db=0")
    dialing = Dialing(
        wait_s("socket_connect_timeout", admin.CONNECT_S),
        wait_s("socket_timeout", ANSWER_S),
        options.read("ssl_server_name", _host_name, "a host name") or "",
    )
    sentinel = Sentinel(name, login("sentinel_")) if name else None
    return Server(where, login(""), database, dialing, sentinel, shown)


def _database(text: str) -> int:
    if not re.fullmatch("[0-9]{1,9}", text):
        raise ValueError(text)
    return int(text)


def _host_name(text: str) -> str:
    return text.encode("idna").decode()


class Master(NamedTuple):
    """A node of the source that has keys."""

    name: str
    """The cluster node id, "" for a standalone Redis."""
    addresses: tuple[str, ...]
    """Addresses to try. Behind NAT, or in a container, a node may not know its own address."""
    slots: tuple[range, ...] = ()


class Unreached(CommandFailed):
    """A master does not answer. The arguments are the fact and its remedy."""

    def __str__(self) -> str:
        return ": ".join(self.args)


def identify(connection: admin.Connection) -> Info:
    """Return a server's INFO, or raise Refused. Other errors tell what its URL lacks."""
    try:
        info = Info.read(connection.call("INFO"))
    except admin.Refused as error:
        if str(error).startswith("NOAUTH"):
            raise CommandFailed(
                "the source requires a password: give --source-password-file, set"
                f" {PASSWORD_VARIABLE}, or put [USER]:PASSWORD@ after the // of its URL"
            ) from error
        raise
    if "sentinel_masters" in info:
        raise _unnamed_master(connection)
    return info


def masters(slots: Any, where: str) -> list[Master]:
    """Return the masters in the reply to CLUSTER SLOTS, or else the node that has given it."""
    asked = _host_of(where)
    found: dict[tuple[str, tuple[str, ...]], list[range]] = {}
    for first, last, (endpoint, port, name, *more), *_replicas in slots:
        # An empty endpoint means the queried host. "?" means no host name, and then `more` may
        # have the address.
        told = (endpoint or b"").decode()
        if told == "?":
            known = dict(zip(*[iter(more[0] if more else [])] * 2, strict=True))
            told = known.get(b"ip", b"").decode()
        hosts = dict.fromkeys((f"[{told}]" if ":" in told else told or asked, asked))
        addresses = tuple(f"{host}:{port}" for host in hosts)
        found.setdefault((name.decode(), addresses), []).append(range(first, last + 1))
    return [Master(*it, tuple(spans)) for it, spans in found.items()] or [Master("", (where,))]


def connect(master: Master, server: Server) -> admin.Connection:
    """Return a connection to a master, at the first address where it answers."""
    problems = []
    for where in master.addresses:
        try:
            connection = server.connect_to(where)
        except admin.Unreachable as error:
            problems.append(str(error))
            continue
        if not master.name or _name(connection) in (master.name, ""):
            return connection
        connection.close()
        problems.append(f"{where}: another node answers")
    raise Unreached(
        f"the source names {master.addresses[0]} as one of its nodes, which cannot be reached from"
        f" here ({'; '.join(problems)})",
        "start that node if it is down, run this command on a host that reaches it, or let it"
        " announce another address (CONFIG SET cluster-announce-ip)",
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
        before_ms = now_ms()
        reply = ask_time()
    except admin.Refused:
        return 0
    return int(reply[0]) * 1000 + int(reply[1]) // 1000 - (before_ms + now_ms()) // 2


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
