"""The replayed groups as the parts of an ordinary backup."""

import hashlib
import os
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from eraft.databases import BY_BUCKET
from eraft.shardkv import fence, replay
from eraft.shardkv.ownership import runs_in
from eraft.tools import times
from eraft.tools.archive.replaying.extraction import Moment, Share
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.format import Part
from eraft.tools.terminal import progress_line
from eraft.tools.terminal.progress_bar import ProgressBar

_BEHIND_MS: Final = 3000
"""A group whose archive ends so much earlier than another's is named."""


def write_parts(directory: Path, shares: list[Share]) -> Iterator[Part]:
    by_group, bar = defaultdict[int, list[Share]](list), ProgressBar("write")
    for share in shares:
        by_group[share.replay.gid].append(share)
    for gid, own in sorted(by_group.items()):
        digest, keys = hashlib.sha256(), 0
        with open(directory / f"group-{gid}.resp", "wb", opener=backup_format.private) as file:
            for data in (it for by, buckets in own for it in by.copy(buckets, by.offset_ms)):
                if isinstance(data, int):
                    keys += data
                else:
                    file.write(data)
                    digest.update(data)
                    bar.add(len(data))
            file.flush()
            os.fsync(file.fileno())
            ranges = tuple(sorted(it for share in own for it in runs_in(share.buckets)))
            yield Part(gid, own[0].replay.index, ranges, keys, file.tell(), digest.hexdigest())
    progress_line.clear()


def caveats(moment: Moment, shares: list[Share]) -> Iterator[str]:
    for gid, end_ms in sorted(moment.ends_ms.items()):
        if not end_ms:
            yield f"the archive has no base of group {gid}"
        elif moment.time_ms - end_ms > _BEHIND_MS:
            yield f"the archive has group {gid} only up to {times.shown(end_ms)}"
    for state, buckets in shares:
        for bucket in (it for it in BY_BUCKET if buckets[it]):
            if fence.read(state.rows, bucket).is_up or replay.is_under_way(state.rows, bucket):
                yield f"database {BY_BUCKET[bucket]} was being restored or imported: it has a part"
