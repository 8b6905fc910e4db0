"""The flaws of a running Redis that is to be imported: it is a stale replica, or hides slots.

`inspect` finds the masters of the source, and the reasons why reading them would miss keys. An
import calls it before and after its copy, and `eraft check-redis` reports the result.

A `Flaw` with a `Waiver` stops the import unless the user gives that flag. One with None is only a
warning.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from typing import Any, Final, NamedTuple

from eraft._impl import hashing
from eraft.quoting import counted
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.importer import source
from eraft.tools.importer.soundness.flaws import Flaw, Waiver
from eraft.tools.importer.source import Info, Master, Server
from eraft.types import BUCKETS

_SILENT_S: Final = 15
"""A replica is stale if its master has been silent for longer. A master pings every 10 s, but its
replicas report a dead link as up for 60 s.
"""
_PROBES: Final = 1024
"""How many slots are tested in one pipeline."""
_REPAIR: Final = "repair the Redis Cluster with `redis-cli --cluster fix`"
_MIGRATING: Final = ("is migrating", f"wait for the resharding, or {_REPAIR}")
_REDIRECTS: Final = {
    "ASK": _MIGRATING,
    "TRYAGAIN": _MIGRATING,
    "MOVED": ("does not own", "try again once the nodes agree, or allow this user +cluster|myid"),
    "CLUSTERDOWN": ("does not serve", _REPAIR),
}
"""By the code of the error for a slot: what its master does with the slot, and the remedy."""


class Inspection(NamedTuple):
    """The masters that can be read, at least one, and what reading them would miss."""

    masters: list[Master]
    flaws: list[Flaw]


def inspect(server: Server) -> Inspection:
    """Ask all masters of a source; CommandFailed if it cannot be read at all."""
    with server.connect() as connection:
        where = connection.where
        info = _info_of(connection)
        try:
            slots: Any = connection.call("CLUSTER", "SLOTS")
        except admin.Refused as error:
            flaws = list(_of_info(where, info))
            if info is not None and info.number("cluster_enabled"):
                what = f"{where} is one node of a Redis Cluster, and hides the others ({error})"
                advice = "allow this user +cluster|slots on all masters"
                flaws.append(Flaw(Waiver.PARTIAL, what, advice))
            return Inspection([Master("", (where,))], flaws)
    return _inspect_cluster(server, source.masters(slots, where))


def _info_of(connection: admin.Connection) -> Info | None:
    """Return None if the server refuses INFO."""
    try:
        info = source.identify(connection)
    except admin.Refused:
        return None
    if info.number("loading"):
        raise CommandFailed(
            f"{connection.where} is still loading its data: try again once it answers PING"
        )
    return info


def _of_info(where: str, info: Info | None) -> Iterator[Flaw]:
    if info is None:
        what = f"{where} refuses INFO, so it may be a stale replica or a part of a Redis Cluster"
        yield Flaw(Waiver.PARTIAL, what, "allow this user +info")
    elif why := why_stale(info):
        master = f"{info.get('master_host')}:{info.get('master_port')}"
        yield Flaw(
            Waiver.STALE, f"{where} {why}", f"wait for the link, or name its master, {master}"
        )


def why_stale(info: Info) -> str:
    """Return the words after a server's name that say why it may lack writes, "" if it has all."""
    if info.get("master_link_status", "up") != "up":
        return "is a replica without a link to its master, so it may lack writes"
    if info.number("master_last_io_seconds_ago") > _SILENT_S:
        return f"is a replica whose master has been silent for over {_SILENT_S} s"
    return ""


def _inspect_cluster(server: Server, masters: list[Master]) -> Inspection:
    found = Inspection([], [])
    if missing := BUCKETS - sum(len(slots) for it in masters for slots in it.slots):
        what = f"the Redis Cluster has {counted(missing, 'slot')} without a master"
        found.flaws.append(Flaw(Waiver.PARTIAL, what, _REPAIR))
    for master in masters:
        try:
            connection = source.connect(master, server)
        except source.Unreached as error:
            found.flaws.append(Flaw(Waiver.PARTIAL, *error.args))
            continue
        with connection:
            found.masters.append(master)
            found.flaws.extend(_of_info(connection.where, _info_of(connection)))
            found.flaws.extend(_of_slots(connection, master))
    if not found.masters:
        raise CommandFailed(f"{found.flaws[-1].what}: {found.flaws[-1].advice}")
    return found


def _of_slots(connection: admin.Connection, master: Master) -> Iterator[Flaw]:
    """Ask a master for a missing key in each of its slots.

    Unlike CLUSTER NODES, that takes no further right, and it shows what a read would meet.
    """
    keys = _keys_by_slot()
    slots = [it for span in master.slots for it in span]
    refused: defaultdict[str, list[int]] = defaultdict(list)
    for start in range(0, len(slots), _PROBES):
        asked = slots[start : start + _PROBES]
        replies = source.ask_all(connection, [("TYPE", keys[it]) for it in asked])
        for slot, reply in zip(asked, replies, strict=False):
            if isinstance(reply, admin.Refused):
                refused[_code(reply)].append(slot)
    for code, found in refused.items():
        which = f"{counted(len(found), 'slot')}, such as {found[0]}"
        if code in _REDIRECTS:
            verb, advice = _REDIRECTS[code]
            yield Flaw(Waiver.PARTIAL, f"the master {connection.where} {verb} {which}", advice)
        else:
            what = f"{connection.where} answers TYPE with {code}, so a resharding goes unnoticed"
            yield Flaw(None, what, "allow this user +type and ~*")


@cache
def _keys_by_slot() -> dict[int, bytes]:
    """Return a key for each slot. Varying the last two bytes gives its CRC16 every value."""
    keys = [b"eraft-probe:" + it.to_bytes(2) for it in range(2**16)]
    return dict(zip(hashing.buckets_of(keys), keys, strict=True))


def _code(error: admin.Refused) -> str:
    return str(error).partition(" ")[0]


def is_redirect(reply: object) -> bool:
    """Return whether a reply says that this node of a Redis Cluster does not serve the key."""
    return isinstance(reply, admin.Refused) and _code(reply) in _REDIRECTS
