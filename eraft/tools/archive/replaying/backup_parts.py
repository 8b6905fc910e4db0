"""The last step of `eraft archive extract`: replayed groups as the parts of an ordinary backup.

This module writes the files of the parts, and words the warnings about what they may lack.
`extraction.py` has replayed the `Moment`, and has chosen the buckets (`Share`) of each group.

A moment may lie within a restore or an import, and then has only a part of the keys. In one
database, the restore's *fence* or the import's checkpoint shows that. A restore of the whole
cluster shows by its *marker* keys, which it sets first and deletes last.
"""

import hashlib
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from eraft import features
from eraft._impl import row_codec as codec
from eraft.databases import BY_BUCKET
from eraft.quoting import shown
from eraft.shardkv import fence, replay
from eraft.shardkv.ownership import runs_in
from eraft.tools import times
from eraft.tools.archive.contents import Archive
from eraft.tools.archive.replaying import commands
from eraft.tools.archive.replaying.extraction import BEHIND_MS, Moment, Share
from eraft.tools.backup import markers
from eraft.tools.backup.format import Part
from eraft.tools.files.replacing import replaced
from eraft.tools.terminal import progress_line
from eraft.tools.terminal.progress_bar import ProgressBar

_UNCHECKED_ARCHIVERS: Final = {"0.18.0": features.ARCHIVES, "0.24.0": features.ARCHIVED_REPLICAS}
"""The releases whose archiver keeps running if it cannot read the cluster's users, and so may miss
their changes. Each has the newest protocol version that it knows.
"""


def write_parts(directory: Path, shares: list[Share]) -> Iterator[Part]:
    """Write one file for each group; yield what the manifest says about it."""
    by_group = defaultdict[int, list[Share]](list)
    bar = ProgressBar("write")
    for share in shares:
        by_group[share.replay.gid].append(share)
    for gid, own in sorted(by_group.items()):
        digest = hashlib.sha256()
        keys = 0
        with replaced(directory / f"group-{gid}.resp", 0o600) as file:
            for data in (it for by, buckets in own for it in by.copy(buckets, by.offset_ms)):
                # A copy yields encoded commands, and at its end the number of its keys.
                if isinstance(data, int):
                    keys += data
                else:
                    file.write(data)
                    digest.update(data)
                    bar.add(len(data))
            ranges = tuple(sorted(it for share in own for it in runs_in(share.buckets)))
            yield Part(gid, own[0].replay.index, ranges, keys, file.tell(), digest.hexdigest())
    progress_line.clear()


def caveats(moment: Moment) -> Iterator[str]:
    """Yield a sentence for each needed group whose archive ends well before the moment."""
    for gid, end_ms in sorted(moment.ends_ms.items()):
        if moment.bucket is not None and gid not in moment.replays:
            continue
        if not end_ms:
            yield f"the archive has no base of group {gid}"
        elif moment.time_ms - end_ms > BEHIND_MS:
            yield f"the archive has group {gid} only up to {times.shown(end_ms)}"


def caveats_of_accounts(archive: Archive, moment: Moment) -> Iterator[str]:
    """Yield a sentence if the moment's users are from an archiver that the cluster had outgrown."""
    writer = archive.writer_of_accounts(moment.time_ms)
    protocol = max(it.rows.protocol for it in moment.replays.values())
    if protocol > _UNCHECKED_ARCHIVERS.get(writer, protocol):
        yield (
            f"the users, functions and settings may be out of date: eraft {writer} has archived"
            " them, and could miss their changes after `eraft upgrade finish`. Check them after"
            " the restore"
        )


def complete_ms(moment: Moment, shares: list[Share]) -> int:
    """Return the time up to which the shares have all writes."""
    return min(moment.ends_ms.get(it.replay.gid, moment.time_ms) for it in shares)


def unfinished(archive: Archive, moment: Moment, shares: list[Share]) -> Iterator[str]:
    """Yield a sentence for each restore or import of which the shares have only a part."""
    for state, buckets in shares:
        for bucket in (it for it in BY_BUCKET if buckets[it]):
            if fence.read(state.rows, bucket).is_up or replay.is_under_way(state.rows, bucket):
                yield f"database {BY_BUCKET[bucket]} was being restored or imported, and lacks keys"
        for key in (key for it, key in markers.by_bucket().items() if buckets[it]):
            if state.rows.head(codec.data_key(state.rows.data_prefix, key)) is not None:
                yield f"the cluster was being restored, as its key {shown(key)} shows"
    if moment.bucket is None and (end_ms := complete_ms(moment, shares)) < moment.time_ms:
        # A group that is behind may lack a whole restore, with its marker.
        deletions = commands.Filter(end_ms + 1, moment.time_ms, names=frozenset([b"DEL"]))
        if any(markers.is_marker(it.args[1]) for it in commands.writes(archive, deletions)):
            yield f"the cluster was restored after {times.shown(end_ms)}, where some group ends"
