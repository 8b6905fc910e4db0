"""Deletion of the objects that no moment of a window needs."""

from itertools import takewhile

from eraft.tools.archive import objects
from eraft.tools.archive.contents import Archive, first_needed
from eraft.tools.archive.stores.listing import Listing


def expire(archive: Archive, keep_ms: int, now_ms: int) -> int:
    """Keep each group's last base before the window, and all behind it; return the deletions.

    The window ends at the archive's last moment, so an archive that stands still loses nothing.
    The oldest objects go first: an interruption leaves no hole.
    """
    oldest_ms = min(archive.newest.archived_ms, now_ms) - keep_ms
    header = archive.last_without(
        lambda it: any(track.covered_ms > oldest_ms for track in it.tracks)
    )
    first, count = 0 if header is None else first_needed(header), 0
    for listing in (archive.listing, Listing(archive.store, objects.BASE)):
        for _, name in takewhile(lambda it: it[0] < first, listing.since(1)):
            archive.store.delete(name)
            count += 1
    return count
