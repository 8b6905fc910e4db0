"""Retention: the deletion of objects that are too old for `eraft archive run --keep`.

An archive has numbered log objects, and snapshots of groups (*bases*). The name of a base begins
with the number of the first log object that follows it, so one number divides old from needed
objects of both kinds. A *track* in a header says up to which time a group is restorable.
"""

from itertools import takewhile

from eraft.tools.archive import objects
from eraft.tools.archive.contents import Archive, first_needed
from eraft.tools.archive.stores.listing import Listing


def expire(archive: Archive, keep_ms: int, now_ms: int) -> int:
    """Delete the objects that no moment of the last `keep_ms` needs; return their number.

    Each group keeps its last base before that window, and all later objects. The window ends at the
    archive's last moment, so an archive that stands still loses nothing. The oldest objects are
    deleted first, so an interruption leaves no hole.
    """
    oldest_ms = min(archive.newest.archived_ms, now_ms) - keep_ms
    header = archive.last_without(
        lambda it: any(track.covered_ms > oldest_ms for track in it.tracks)
    )
    first = 0 if header is None else first_needed(header)
    count = 0
    for listing in (archive.listing, Listing(archive.store, objects.BASE)):
        for _, name in takewhile(lambda it: it[0] < first, listing.since(1)):
            archive.store.delete(name)
            count += 1
    return count
