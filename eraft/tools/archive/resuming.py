"""The checks of a starting archiver: the store has this cluster's archive, and no clone uses it.

`Archiver.start` calls `find_end`. Each node keeps a *note* of the archive: its identity, and how
far it has come. So an empty mount point is not mistaken for a new archive.

A clone of the cluster has the ids and the notes of its original. Three things expose it. Its notes
may be much older than the archive. The original's archiver may answer a *knock*, which is an object
that asks a running archiver to write its next log object. Or the clone's logs differ from the
archive, which each `Tailer` checks later.
"""

import hashlib
import logging
import os
import secrets
import time
from contextlib import suppress
from typing import Any, Final, TypeAlias

from eraft.errors import ConfigError, EraftError
from eraft.metaserver.table import ConfigTable
from eraft.node.table.archive_note import KEPT_MS
from eraft.tools import times
from eraft.tools.archive import objects
from eraft.tools.archive.contents import Archive, Unrestorable
from eraft.tools.archive.objects import Header
from eraft.tools.archive.stores.store import Store, StoreFailed
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed

logger = logging.getLogger("eraft.archive")

_OTHER_S: Final = 3.0
"""Within this time, a running archiver tells the nodes, and answers a knock."""
_CLONE: Final = 0
"""Replaces the archive's name in the notes of an exposed clone. Otherwise, a restarted archiver
would knock again and again, until one knock went unanswered.
"""

_Note: TypeAlias = dict[str, Any]
"""A node's note, as `ArchiveNote.described` returns it. `archived_ms` is the last moment that the
node was told of. `archiver` is the id of the archiver that has told it, `silent_s` ago. These two
are None if no archiver has reported since the node started.
"""


def identity(url: str, header: Header) -> list[int]:
    """Return the numbers by which the nodes remember an archive: hashes of its URL and its name."""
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
    """Return the header after which the archiver resumes, and the SHA-256 of its object."""
    note, is_of_most = _last_note(nodes)
    try:
        archive = Archive(store)
        last, sha256, _ = archive.read(archive.newest.sequence)
    except Unrestorable:
        # The store has no archive. A header with the sequence 0 stands for a new one.
        last = Header(secrets.token_hex(16), cluster, table.mode)
        sha256 = ""
    # These ids name the data directories of nodes, and have no relation to the archive's store.
    stores = {it.store_id for it in table.nodes.values()}
    if last.sequence and (stores.isdisjoint(last.stores) or last.mode != table.mode):
        raise ConfigError(
            f"{store.url} is the archive of another cluster, with none of these nodes: give a new"
            " directory or prefix"
        )
    tracks = (it for it in last.tracks if it.gid not in table.removed_groups)
    if any(it.is_removed or it.gid not in table.groups for it in tracks):
        raise ConfigError(
            f"{store.url} has later changes of groups than these nodes: give a new URL"
        )
    own = identity(store.url, last)
    own_place, own_name = own
    known = note.get("identity") or [0, 0]
    known_place, known_name = known
    # How far the archive is ahead of the nodes' note.
    unheard_ms = last.archived_ms - note["archived_ms"] if known_name == own_name else 0
    is_marked = known == [own_place, _CLONE]
    # The nodes know an archive at this URL. But the store has none, or another one, or one that
    # ends long before their note.
    if known_place == own_place and not is_marked and (known != own or unheard_ms < -KEPT_MS):
        raise ConfigError(
            f"{store.url} lacks the archive that the nodes know there, or its end: is its disk"
            " mounted? If it is lost, run `eraft archive forget`, and start again"
        )
    if note and not last.sequence:
        advice = "" if known_place else ": if that was here, stop, and mount its disk"
        logger.warning("the nodes know an earlier archive; %s gets a new one%s", store.url, advice)
    # Whether the node has heard from an archiver of this archive since the node started.
    has_heard = bool(note.get("archiver")) and known_name == own_name
    if take_over != last.sequence and is_marked:
        raise clone_error(store.url, last, "its archiver was seen earlier")
    # A node stores its note only each KEPT_MS, so after a restart the note may lag by that much.
    is_old = is_of_most and not has_heard and unheard_ms > 2 * KEPT_MS
    if take_over != last.sequence and is_old and not _was_recovered(table, last):
        why = f"these nodes know it only up to about {times.shown(note['archived_ms'])}"
        raise clone_error(store.url, last, why)
    _probe(store)
    # If these nodes were told of the archive's very end, it is their own, and no knock is needed.
    is_known = has_heard and unheard_ms < _OTHER_S * 1000
    if last.sequence and not is_known and _is_knock_answered(store, last):
        # Mark the nodes as those of a clone, unless this archive's archiver has reported to them.
        for where in () if has_heard else nodes.addresses.values():
            with suppress(EraftError):
                admin.ask(where, "ARCHIVED", 0, last.archived_ms, 0, own_place, _CLONE)
        raise ConfigError(
            f"the archiver of another copy of this cluster is writing to {store.url}: give a clone"
            " a URL of its own"
        )
    return last, sha256


def _was_recovered(table: ConfigTable, last: Header) -> bool:
    """Return whether some group was recovered from a lost majority since it was last archived."""
    tracks = (it for it in last.tracks if it.history and it.gid in table.groups)
    return any(it.predates(table.groups[it.gid]) for it in tracks)


def _last_note(nodes: Nodes) -> tuple[_Note, bool]:
    """Return the newest note of any node, and whether most have answered.

    If another archiver has just reported to a node, wait and ask again: it may have died since.
    """
    answers = [*status_report.ask_all(nodes.addresses).values()]
    noted = {it["asked"]: it["archive"] for it in answers if it.get("archive")}
    if heard := [(it["silent_s"], where) for where, it in noted.items() if it["archiver"]]:
        silent_s, where = min(heard)
        time.sleep(max(_OTHER_S - silent_s, 0))
        again = admin.ask(where, "STATUS")["archive"]
        if again and again["archiver"] and again["silent_s"] < 0.95 * _OTHER_S:
            raise CommandFailed("another archiver is running on this cluster: stop that one first")
    notes = sorted(noted.values(), key=lambda it: (bool(it.get("identity")), it["archived_ms"]))
    failures = sum("error" in it for it in answers)
    return notes[-1] if notes else {}, 2 * failures < len(answers)


def _probe(store: Store) -> None:
    """Raise ConfigError unless the store refuses to overwrite an object."""
    name = f"{objects.PROBE}/{secrets.token_hex(8)}"
    store.prepare((objects.LOG, objects.BASE, objects.PROBE))
    store.create(name, b"first")
    is_overwritten = store.create(name, b"second") or store.read(name) != b"first"
    # Without --keep, the archiver's credentials need not allow deletions.
    with suppress(StoreFailed):
        store.delete(name)
    if is_overwritten:
        raise ConfigError(
            f"{store.url} ignores conditional writes (If-None-Match), so two archivers could"
            " overwrite each other's objects: use another store"
        )


def _is_knock_answered(store: Store, last: Header) -> bool:
    """Return whether another archiver is writing to the store."""
    store.create(objects.knock_name(last), b"knock")
    time.sleep(_OTHER_S)
    with suppress(StoreFailed):
        store.delete(objects.knock_name(last))
    return store.read(objects.log_name(last.sequence + 1), objects.HASH_BYTES) is not None
