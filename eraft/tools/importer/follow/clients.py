"""The clients of a followed Redis that may still write, and so hold up the cut-over.

`cut_over.py` calls `describe`. Replicas, sentinels and monitoring agents do not count. They are
recognized by their flags, their names and their last commands in CLIENT LIST.

The *cut-over* ends a live import, after which the application moves to eraft.
"""

from __future__ import annotations

from typing import Any, Final

from eraft.quoting import counted, escaped
from eraft.tools.cluster_client import admin
from eraft.tools.importer.follow import upstream
from eraft.tools.importer.source import Server

OWN_NAME: Final = "eraft-import"
_LISTED: Final = 10
"""How many clients are described one by one."""
_SHOWN: Final = (("name", "name"), ("user", "user"), ("lib-name", "library"))
_SERVER_FLAGS: Final = frozenset("MSO")
"""The flags in CLIENT LIST of the server's master, a replica, and a client in MONITOR."""
_INSPECTIONS: Final = frozenset(
    ("client|list", "dbsize", "lastsave", "latency", "memory", "slowlog")
)
"""The commands of monitoring agents. PING is not one, as the idle pools of producers send it."""
_HANDSHAKES: Final = frozenset(("info", "role", "config|get"))
"""Libraries such as ioredis send these when they connect. Only an agent sends them later."""
_HANDSHAKE_S: Final = 2
"""A command counts as a part of the handshake if it came this soon after the client connected."""


def describe(server: Server, connection: admin.Connection, only: int | None, own: int) -> list[str]:
    """Return a summary of the clients and a line for each, [] if there is none.

    `only` is the one database that moves, if any. The importer has `own` further connections.
    The writers of a source that is a replica are connected to its master.
    """
    try:
        with upstream.master_of(server, connection) as (master, info):
            others = info.number("connected_clients") - 1 - (own if master is connection else 0)
            return _of_master(master, only, others)
    except upstream.UnknownMaster as error:
        return [str(error)]


def _of_master(connection: admin.Connection, only: int | None, others: int) -> list[str]:
    try:
        listed: Any = connection.call("CLIENT", "LIST")
    except admin.Refused as error:
        summary = (
            f"{_connected(others, connection)}, which refuses CLIENT LIST ({error}). With"
            " +client|list, the importer could tell workers from monitoring agents"
        )
        return [summary] if others > 0 else []
    clients = [
        dict(field.partition("=")[::2] for field in escaped(line).split())
        for line in listed.split(b"\n")[:-1]  # the end of a very long reply is cut off
    ]
    found = [it for it in clients if _may_write(it) and (only is None or it["db"] == str(only))]
    if not found:
        return []
    more = [f"and {len(found) - _LISTED} more"] if found[_LISTED:] else []
    return [_connected(len(found), connection), *map(_line, found[:_LISTED]), *more]


def _connected(count: int, connection: admin.Connection) -> str:
    return f"{counted(count, 'client is', 'clients are')} still connected to {connection.where}"


def _may_write(client: dict[str, str]) -> bool:
    """Judge a client by its flags, its name and its last command."""
    name = client["name"]
    command = client["cmd"]
    if _SERVER_FLAGS & {*client["flags"]} or name == OWN_NAME or name.startswith("sentinel-"):
        return False
    if command in _HANDSHAKES:
        return int(client["age"]) - int(client["idle"]) < _HANDSHAKE_S
    return not _INSPECTIONS & {command, command.partition("|")[0]}


def _line(client: dict[str, str]) -> str:
    facts = [f"{label} {client[field]}" for field, label in _SHOWN if client.get(field)]
    command = client["cmd"].upper().replace("|", " ")
    last = "no command yet" if command == "NULL" else f"last command {command}"
    return f"{client['addr']}: {', '.join((*facts, last))}"
