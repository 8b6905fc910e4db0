"""The report of `eraft archive status`: restorable moments, gaps, and missing objects.

The archiver also calls `losses`, and takes a new base of each group that needs a lost object.

An archive has *log objects*, which are numbered by their *sequence*, and *bases*, which are
snapshots of groups in several pieces. A group's present state needs its newest base, and all log
objects from that base's sequence on. A *track* says how far one group is archived.
"""

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from eraft.tools.archive import objects
from eraft.tools.archive.contents import Archive, first_needed
from eraft.tools.archive.stores.listing import Listing

_RECENT_OBJECTS: Final = 10_000
"""In a large S3 archive, a report checks only this many of the newest log objects. It always checks
those since the last bases.
"""


class Loss(NamedTuple):
    """A run of missing log objects, or the first missing piece of a base."""

    name: str
    before_ms: int
    """The last moment before it."""
    gids: list[int]
    """The groups whose present state needs it."""
    log_objects: int = 0
    """The length of the run. It is 0 for a piece, and for a run before the oldest log object."""


def losses(archive: Archive, since: int) -> Iterator[Loss]:
    """Yield what is missing of the log from a sequence on, and of the bases that it needs."""
    tracks = archive.newest.tracks
    needed = {it.gid: it.base for it in tracks if it.base and not it.is_removed}
    for hole in archive.holes(since):
        before = archive.header_before(hole.start)
        gids = [gid for gid, base in needed.items() if base.sequence < hole.stop]
        name = objects.log_name(hole.start)
        count = len(hole)
        yield Loss(name, before.archived_ms, gids, count) if before else Loss(name, 0, gids)
    # The bases of removed groups are checked only if the whole archive is.
    gids = [it.gid for it in tracks if since <= archive.first or not it.is_removed]
    bases = [(gid, base) for gid in gids for base in archive.bases(gid, since)]
    first = min((base.sequence for _, base in bases), default=since)
    stored = {name for _, name in Listing(archive.store, objects.BASE).since(first)}
    for gid, base in bases:
        if names := [it for it in objects.piece_names(gid, base) if it not in stored]:
            needing = [gid] if needed.get(gid) == base else []
            yield Loss(names[0], max(base.time_ms - 1, 0), needing)


def report_on(archive: Archive, *, checks_all: bool) -> dict[str, Any]:
    """Return the JSON of `eraft archive status`."""
    newest = archive.newest
    since = first_needed(archive.newest)
    from_ms = archive.earliest_ms()
    recent = 0 if checks_all or archive.listing.is_cached else newest.sequence - _RECENT_OBJECTS
    since = min(since, max(recent, archive.first))
    if missing := [*losses(archive, since)]:
        archive.read(archive.first)  # raises Expired if they have only expired meanwhile
    # The restorable period ends at the first loss that some group's present state needs.
    ends_ms = [it.before_ms for it in missing if it.gids]
    to_ms = min([max(newest.archived_ms, from_ms or 0), *ends_ms])
    if from_ms and to_ms < from_ms:
        from_ms = None
    return {
        "url": archive.store.url,
        "cluster": newest.cluster,
        "mode": newest.mode,
        "from_ms": from_ms,
        "to_ms": to_ms if from_ms else None,
        "objects": newest.sequence + 1 - archive.first - sum(it.log_objects for it in missing),
        "checked_all": since <= archive.first,
        "missing": [{"name": it.name, "before_ms": it.before_ms} for it in missing],
        "gaps": [it._asdict() for it in archive.gaps if it.after_ms > (from_ms or 0)],
        "groups": [
            {
                "gid": it.gid,
                "to_ms": it.covered_ms or None,
                "index": it.index,
                "base_ms": it.base.time_ms if it.base and it.base.pieces else None,
                "base_bytes": it.base.size_bytes if it.base else 0,
                "logged_bytes": it.logged_bytes,
            }
            for it in newest.tracks
            if not it.is_removed
        ],
    }
