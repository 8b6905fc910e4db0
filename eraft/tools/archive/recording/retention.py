"""Deletion of the objects that no moment of a window needs."""

from eraft.tools.archive import objects
from eraft.tools.archive.contents import Archive, first_needed


def expire(archive: Archive, keep_ms: int, now_ms: int) -> int:
    """Keep each group's last base before the window, and all behind it; return the deletions.

    The window ends at the archive's last moment, so an archive that stands still loses nothing.
    The oldest objects go first: an interruption leaves no hole.
    """
    oldest_ms = min(archive.newest.archived_ms, now_ms) - keep_ms
    header = archive.last_without(
        lambda it: any(track.covered_ms > oldest_ms for track in it.tracks)
    )
    first, store = 0 if header is None else first_needed(header), archive.store
    names = [objects.log_name(it) for it in archive.sequences if it < first]
    pieces = (it for it in store.names(objects.BASE) if (objects.sequence_in(it) or first) < first)
    names += (f"{objects.BASE}/{it}" for it in sorted(pieces))
    for name in names:
        store.delete(name)
    return len(names)
