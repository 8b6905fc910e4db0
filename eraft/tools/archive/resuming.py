"""The checks of a starting archiver: the store is its archive, and the cluster is its cluster.

The nodes remember their archive, which exposes an empty mount point. A clone has the ids and the
notes of its original. It is exposed by the original's running archiver, by the age of its notes,
or by its logs, which each `Tailer` compares with the archive.
"""

import hashlib
import logging
import os
import secrets
import time
from contextlib import suppress
from typing import Any, Final, TypeAlias

from eraft.errors import ConfigError
from eraft.metaserver.table import ConfigTable
from eraft.node.table.archive_note import KEPT_MS
from eraft.tools import times
from eraft.tools.archive import objects
from eraft.tools.archive.contents import Archive, Unrestorable
from eraft.tools.archive.objects import Header
from eraft.tools.archive.stores.store import Store, StoreFailed
from eraft.tools.cluster_client import status_report
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed

logger = logging.getLogger("eraft.archive")

_OTHER_S: Final = 3.0
"""Within this time, a running archiver tells the nodes, and answers a knock."""

_Note: TypeAlias = dict[str, Any]
"""See `ArchiveNote.described`."""


def identity(url: str, header: Header) -> list[int]:
    """Return the numbers by which the nodes remember an archive."""
    place = url.rstrip("/") if url.startswith("s3://") else os.path.abspath(url)
    digests = (hashlib.sha256(os.fsencode(it)).digest() for it in (place, header.archive))
    return [int.from_bytes(it[:6]) for it in digests]


def clone_error(url: str, last: Header, why: object) -> ConfigError:
    """Return the refusal of a cluster that is a copy of the archive's."""
    return ConfigError(
        f"{url} is the archive of another copy of this cluster: {why}. Give a clone a URL of its"
        f" own. If this copy replaces the other one, add --take-over {last.sequence}"
    )


def find_end(
    nodes: Nodes, table: ConfigTable, cluster: str, store: Store, take_over: int | None
) -> tuple[Header, str]:
    """Return the header behind which the archiver goes on, and the SHA-256 of its object."""
    note, is_of_all = _last_note(nodes)
    try:
        archive = Archive(store)
        last, sha256, _ = archive.read(archive.newest.sequence)
    except Unrestorable:
        last, sha256 = Header(secrets.token_hex(16), cluster, table.mode), ""
    stores = {it.store_id for it in table.nodes.values()}
    if last.sequence and (stores.isdisjoint(last.stores) or last.mode != table.mode):
        raise ConfigError(
            f"{store.url} is the archive of another cluster, with none of these nodes: give a new"
            " directory or prefix"
        )
    own, known = identity(store.url, last), note.get("identity") or [0, 0]
    if known[0] == own[0] and known != own:
        raise ConfigError(
            f"{store.url} lacks the archive that the nodes know there: is its disk mounted? If it"
            " is lost, run `eraft archive forget`, and start again"
        )
    if note and not last.sequence:
        logger.warning("the nodes know an earlier archive, but %s gets a new one", store.url)
    _probe(store)
    unheard_ms = last.archived_ms - note["archived_ms"] if known[1] == own[1] else None
    has_heard = note.get("silent_s") is not None
    if last.sequence and (unheard_ms is None or unheard_ms > _OTHER_S * 1000 or not has_heard):
        _knock(store, last)
    is_old = is_of_all and not has_heard and (unheard_ms or 0) > 2 * KEPT_MS
    if is_old and take_over != last.sequence and not _was_recovered(table, last):
        why = f"these nodes know it only up to about {times.shown(note['archived_ms'])}"
        raise clone_error(store.url, last, why)
    return last, sha256


def _was_recovered(table: ConfigTable, last: Header) -> bool:
    tracks = (it for it in last.tracks if it.history and it.gid in table.groups)
    return any(min(table.groups[it.gid].founders) > it.replica_id for it in tracks)


def _last_note(nodes: Nodes) -> tuple[_Note, bool]:
    """Return the newest note of any node, and whether all have answered.

    If another archiver has just told them, wait: it may have died since.
    """
    answers = [*status_report.ask_all(nodes.addresses).values()]
    noting = [it for it in answers if it.get("archive")]
    if heard := [
        (it["archive"]["silent_s"], it["asked"]) for it in noting if it["archive"]["archiver"]
    ]:
        silent_s, where = min(heard)
        time.sleep(max(_OTHER_S - silent_s, 0))
        again = status_report.ask_all({0: where})[0].get("archive")
        if again and again["archiver"] and again["silent_s"] < 0.95 * _OTHER_S:
            raise CommandFailed("another archiver is running on this cluster: stop that one first")
    notes = (it["archive"] for it in noting)
    newest: _Note = max(
        notes, key=lambda it: (bool(it.get("identity")), it["archived_ms"]), default={}
    )
    return newest, all("error" not in it for it in answers)


def _probe(store: Store) -> None:
    """Raise ConfigError unless the store refuses to overwrite an object."""
    name = f"{objects.PROBE}/{secrets.token_hex(8)}"
    store.prepare((objects.LOG, objects.BASE, objects.PROBE))
    store.create(name, b"first")
    is_overwritten = store.create(name, b"second") or store.read(name) != b"first"
    with suppress(StoreFailed):  # without --keep, its keys need not allow that
        store.delete(name)
    if is_overwritten:
        raise ConfigError(
            f"{store.url} ignores conditional writes (If-None-Match), so two archivers could"
            " overwrite each other's objects: use another store"
        )


def _knock(store: Store, last: Header) -> None:
    """Raise ConfigError if an archiver that these nodes do not hear is writing to the store."""
    store.create(objects.knock_name(last), b"knock")
    time.sleep(_OTHER_S)
    with suppress(StoreFailed):
        store.delete(objects.knock_name(last))
    if store.read(objects.log_name(last.sequence + 1), objects.HASH_BYTES) is not None:
        raise ConfigError(
            f"the archiver of another copy of this cluster is writing to {store.url}: give a clone"
            " a URL of its own"
        )
