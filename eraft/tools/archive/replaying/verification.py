"""Verification of a whole archive, for `eraft archive verify`.

`check_objects` reads every object, and checks that no entry is missing. `check_replays` applies the
entries that follow each base (a snapshot), and compares the result with the next base.

A *history* is an unbroken series of a group's entries. A new one begins after a recovery, or if
entries were lost before they were archived. The header of each log object has a *track* for each
group, which names its history, its newest base and its last entry. A *stretch* is the input of one
replay: a base, and the log objects that follow it.
"""

from __future__ import annotations

import hashlib
from itertools import zip_longest

from eraft.tools.archive import objects
from eraft.tools.archive.contents import Archive, Stretch
from eraft.tools.archive.objects import Damaged, Expired, Header, Track
from eraft.tools.archive.replaying.machine import Differs, Replay, Scratch


def check_objects(archive: Archive) -> list[list[Stretch]]:
    """Read all objects; return the stretches of each history, one for each base. Raises Damaged."""
    histories: dict[tuple[int, int], list[Stretch]] = {}
    first = archive.first
    before = None
    for found in archive.read_all(first, archive.newest.sequence):
        header = found.header
        # The result is not needed. The call shows that the body can be decompressed.
        found.sections()
        for track in header.tracks:
            if before is not None:
                _check_order(archive, header, before.track(track.gid), track)
            # Without a base, or if the entries just after it have expired, nothing can be replayed.
            if track.base is None or track.base.sequence < first:
                continue
            stretches = histories.setdefault((track.gid, track.history), [])
            # If the object names the same base as the one before, its stretch replaces the shorter
            # one. A base that appears for the first time is read, which checks its pieces.
            if stretches and stretches[-1].base == track.base:
                stretches.pop()
            else:
                for _ in archive.chunks(track.gid, track.base):
                    pass
            stretches.append(Stretch(track.gid, track.base, header.sequence))
        before = header
    for track in archive.newest.tracks:
        if track.base and not track.is_removed and (track.gid, track.history) not in histories:
            name = objects.log_name(track.base.sequence)
            raise Damaged(f"{archive.store.url}/{name} is missing, and group {track.gid} needs it")
    return [*histories.values()]


def _check_order(archive: Archive, header: Header, before: Track, track: Track) -> None:
    """Raise Damaged unless an object's entries of a group follow those of the object before."""
    if track.history == before.history and track.index - track.count != before.index:
        where = f"{archive.store.url}/{objects.log_name(header.sequence)}"
        raise Damaged(f"{where}: group {track.gid} does not go on from entry {before.index}")


def check_replays(scratch: Scratch, stretches: list[Stretch]) -> None:
    """Replay a history from each base to the next, and compare the two states; raises Differs."""
    archive = scratch.archive
    for stretch, following in zip_longest(stretches, stretches[1:]):
        try:
            # The entries up to the next base may be archived later than that base itself. So each
            # replay may read to the end of the history.
            _check_replay(scratch, stretch._replace(last=stretches[-1].last), following)
        except Expired:  # an older base may have expired since `check_objects`
            if stretch.base == archive.newest.track(stretch.gid).base:
                raise


def _check_replay(scratch: Scratch, stretch: Stretch, following: Stretch | None) -> None:
    replay = Replay(scratch, stretch)
    if following is None:
        replay.run()
    else:
        based = Replay(scratch, following)
        replay.run_through(based.index)
        # The archiver may have stopped after it took the last base, and before it fetched all
        # entries up to that base. The replay then ends early, and the states cannot be compared.
        if replay.index == based.index and _summary(replay) != _summary(based):
            raise Differs(
                f"group {replay.gid}: the entries up to {based.index} do not lead to its base there"
            )
        based.discard()
    replay.discard()


def _summary(replay: Replay) -> tuple[int, bytes, bytes]:
    """Return the state's digest, its served buckets, and a hash of all keys and values."""
    digest = hashlib.sha256()
    served = bytes(replay.machine.ownership.served)
    for part in replay.copy(served, offset_ms=0):
        digest.update(part if isinstance(part, bytes) else b"%d" % part)
    return replay.rows.digest, served, digest.digest()
