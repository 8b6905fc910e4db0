"""The moments that an archive can restore, its gaps, and the objects that it lacks."""

from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from eraft.tools.archive import objects
from eraft.tools.archive.contents import Archive, find_missing


def report_on(archive: Archive) -> dict[str, Any]:
    newest, sequences, from_ms = archive.newest, archive.sequences, archive.earliest_ms()
    # By name: the last moment before it.
    missing = {
        objects.log_name(it + 1): archive.header(it).archived_ms
        for it, after in pairwise(sequences)
        if after > it + 1
    }
    missing.update(_missing_pieces(archive))
    to_ms = max(newest.archived_ms, from_ms or 0)
    for gid, name in find_missing(archive.store, newest).items():
        base = newest.track(gid).base
        to_ms = min(to_ms, missing.setdefault(name, max(base.time_ms - 1, 0) if base else 0))
    if missing:
        archive.read(sequences[0])  # raises Damaged if they have only expired meanwhile
    if from_ms and to_ms < from_ms:
        from_ms = None
    return {
        "cluster": newest.cluster,
        "mode": newest.mode,
        "from_ms": from_ms,
        "to_ms": to_ms if from_ms else None,
        "objects": len(sequences),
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


def _missing_pieces(archive: Archive) -> Iterator[tuple[str, int]]:
    """Yield the first missing piece of each base, with the last moment before that base."""
    stored = {f"{objects.BASE}/{it}" for it in archive.store.names(objects.BASE)}
    for track in archive.newest.tracks:
        for base in archive.bases(track.gid):
            if names := [it for it in objects.piece_names(track.gid, base) if it not in stored]:
                yield names[0], max(base.time_ms - 1, 0)
