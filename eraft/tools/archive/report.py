"""The moments that an archive can restore, its gaps, and the objects that it lacks."""

from collections.abc import Iterator
from itertools import pairwise
from typing import Any, Final

from eraft.tools.archive import objects
from eraft.tools.archive.contents import Archive
from eraft.tools.archive.objects import Base
from eraft.tools.archive.stores.listing import Listing

_CHECKED_OBJECTS: Final = 10_000
"""A quick report on a bucket looks for missing objects only among so many of the newest."""


def report_on(archive: Archive, *, checks_all: bool) -> dict[str, Any]:
    """Return the JSON of `eraft archive status`."""
    newest, since, from_ms = archive.newest, archive.first, archive.earliest_ms()
    if not (checks_all or archive.listing.is_cached):
        since = max(since, newest.sequence - _CHECKED_OBJECTS)
        since = (archive.header_before(since + 1) or newest).sequence
    sequences = (it for it, _ in archive.listing.since(since) if it <= newest.sequence)
    holes = [range(it + 1, after) for it, after in pairwise(sequences) if after > it + 1]
    # By name: the last moment before it.
    missing = {objects.log_name(it[0]): archive.header(it[0] - 1).archived_ms for it in holes}
    needed = [it.base for it in newest.tracks if it.base and not it.is_removed]
    to_ms = max(newest.archived_ms, from_ms or 0)
    for hole, before_ms in zip(holes, missing.values(), strict=True):
        if any(it.sequence < hole.stop for it in needed):
            to_ms = min(to_ms, before_ms)
    headless = [(objects.log_name(it.sequence), it) for it in needed if it.sequence < archive.first]
    for name, base in (*headless, *_missing_pieces(archive, since)):
        missing[name] = max(base.time_ms - 1, 0)
        if base in needed:
            to_ms = min(to_ms, missing[name])
    if missing:
        archive.read(archive.first)  # raises Expired if they have only expired meanwhile
    if from_ms and to_ms < from_ms:
        from_ms = None
    return {
        "cluster": newest.cluster,
        "mode": newest.mode,
        "from_ms": from_ms,
        "to_ms": to_ms if from_ms else None,
        "objects": newest.sequence + 1 - archive.first - sum(map(len, holes)),
        "checked_from_ms": archive.header(since).archived_ms if since > archive.first else None,
        "missing": [{"name": name, "before_ms": it} for name, it in missing.items()],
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


def _missing_pieces(archive: Archive, since: int) -> Iterator[tuple[str, Base]]:
    """Yield the first missing piece of each base that the objects from a sequence on need."""
    gids = (it.gid for it in archive.newest.tracks if since == archive.first or not it.is_removed)
    bases = [(gid, base) for gid in gids for base in archive.bases(gid, since)]
    first = min((base.sequence for _, base in bases), default=since)
    stored = {name for _, name in Listing(archive.store, objects.BASE).since(first)}
    for gid, base in bases:
        if names := [it for it in objects.piece_names(gid, base) if it not in stored]:
            yield names[0], base
