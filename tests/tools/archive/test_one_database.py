"""The extract and the pushes of one database need only the groups that have had it."""

import pytest

from eraft.databases import BUCKET_OF
from eraft.tools.archive import objects
from eraft.tools.archive.contents import Unrestorable
from eraft.tools.archive.objects import Gap
from eraft.tools.archive.replaying import backup_parts, extraction, pushes
from eraft.tools.backup import markers
from eraft.types import BUCKETS
from tests.tools.archive.site import Site, keys_of

pytestmark = pytest.mark.slow

BUCKET = BUCKET_OF[0]


def at(site, time_ms):
    """Return the keys of database 0, and the groups that were replayed for them."""
    scratch = site.scratch()
    moment = extraction.at(scratch, time_ms, BUCKET)
    return keys_of(scratch, moment), {*moment.replays}


def pushed(site, from_ms, to_ms):
    return [int(it[2]) for _, it in pushes.between(site.scratch(), 0, b"q", from_ms, to_ms)]


@pytest.mark.parametrize("fault", ["gap", "lag", "lost base"])
def test_a_fault_of_another_group_blocks_nothing(fault) -> None:
    site = Site()
    other = site.owner(site.other_database())
    from_ms = site.mark()
    if fault == "lag":
        site.archiver.paused = {other}
    site.ask("RPUSH q 1", *(it for n in range(1, 16) for it in (f"SELECT {n}", "SET k 1")))
    to_ms = site.mark()
    if fault == "gap":
        site.archiver.recorder.add_gap(Gap(other, from_ms, site.mark()))
    if fault == "lost base":
        base = site.archive().newest.track(other).base
        site.archiver.store.delete(objects.piece_names(other, base)[0])
    with pytest.raises((Unrestorable, objects.Damaged)):
        site.at(to_ms)
    assert at(site, to_ms) == ({"q": "1"}, {site.owner(0)})
    assert pushed(site, from_ms, to_ms) == [1]


def test_each_database_is_found_without_a_replay_of_another_group() -> None:
    site = Site(3)
    site.ask("SET k 1")
    scratch, (write,) = site.scratch(), site.writes()
    for database, bucket in enumerate(BUCKET_OF):
        before = extraction.before(scratch, write.position, bucket=bucket)
        latest = extraction.latest(scratch, bucket)
        assert [*before.replays] == [*latest.replays] == [site.owner(database)]


def test_a_database_is_followed_through_each_moment_of_a_move() -> None:
    site = Site(3)
    source, target = site.owner(0), max({1, 2, 3} - {site.owner(0)})
    site.ask("RPUSH q 1")
    from_ms = site.mark()
    site.move(0, target)
    site.ask("RPUSH q 2")
    to_ms, archive = site.mark(), site.archive()
    assert at(site, to_ms) == ({"q": "1 2"}, {source, target})
    stretches = [archive.stretch_at(it, to_ms) for it in (source, target)]
    for time_ms in {entry.time_ms for it in stretches for entry in archive.entries(it)}:
        if time_ms > from_ms:
            assert at(site, time_ms)[0] == site.at(time_ms)
            assert pushed(site, time_ms, to_ms) == [2]


def test_a_gap_counts_only_while_its_group_has_the_database() -> None:
    site = Site()
    source, target, moments = site.owner(0), site.owner(site.other_database()), []
    for number, gid in enumerate((target, source, target)):
        moments.append(site.mark())
        site.ask(f"RPUSH q {number}")
        moments.append(site.mark())
        site.move(0, gid)
    site.archiver.recorder.add_gap(Gap(source, *moments[2:4]))
    assert at(site, moments[3] - 1) == ({"q": "0 1"}, {target})
    assert pushed(site, moments[0], moments[-1]) == [0, 1, 2]
    site.archiver.recorder.add_gap(Gap(target, *moments[2:4]))
    with pytest.raises(Unrestorable, match="has a gap"):
        at(site, moments[3] - 1)
    with pytest.raises(Unrestorable, match=f"group {target} has a gap"):
        pushed(site, moments[0], moments[-1])


def test_the_latest_state_is_not_taken_from_a_source_that_is_behind() -> None:
    site = Site()
    behind_ms, site.archiver.paused = site.mark(), {site.owner(0)}
    site.move(0, site.owner(site.other_database()))
    site.ask("SET k 1")
    site.world.until(lambda: site.archiver.now_ms() > behind_ms + 2 * extraction.BEHIND_MS)
    scratch = site.scratch()
    assert keys_of(scratch, extraction.latest(scratch, BUCKET)) == {"k": "1"}


def test_the_state_before_a_command_is_not_taken_from_a_source_that_is_just_behind(
    monkeypatch,
) -> None:
    monkeypatch.setattr(extraction, "BEHIND_MS", 60_000)
    site = Site()
    site.mark()
    site.archiver.paused = {site.owner(0)}
    site.move(0, site.owner(site.other_database()))
    site.ask("SET k 1")
    site.ask("DEL k")
    scratch, (*_, deletion) = site.scratch(), site.writes()
    moment = extraction.before(scratch, deletion.position, bucket=BUCKET)
    assert keys_of(scratch, moment) == {"k": "1"}


@pytest.mark.parametrize("bucket", [None, BUCKET])
def test_the_progress_only_goes_forward(bucket) -> None:
    site, shares = Site(3), []
    site.move(0, site.owner(site.other_database()))
    scratch = site.scratch()
    scratch.archive.on_read = lambda _, share: shares.append(share)
    extraction.latest(scratch, bucket)
    assert shares == sorted(shares) and shares[0] < 0.5 and shares[-1] > 0.8
    assert shares[-2] < shares[-1], "the bar still moves in the last group"


def test_a_restore_that_a_group_lacks_wholly_is_unfinished() -> None:
    site = Site(2, "cluster", nodes=1)
    site.archiver.paused = {1}
    site.world.tick(4)
    for key in map(bytes.decode, markers.of_cluster(site.world.table)):
        site.ask(f"SET {key} 1", f"DEL {key}")
    for site.archiver.paused in ({1}, set()):
        site.mark()
        scratch = site.scratch()
        moment = extraction.latest(scratch)
        found = backup_parts.unfinished(scratch.archive, moment, extraction.shares(scratch, moment))
        assert len([*found]) == len(site.archiver.paused)


def test_each_bucket_has_a_marker() -> None:
    found = markers.by_bucket()
    assert len(found) == BUCKETS
    assert (found[0], found[BUCKET]) == (b"{3560}__eraft_restoring__", b"{db0}__eraft_restoring__")
