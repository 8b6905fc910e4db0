"""Archives across restarts, compactions, recoveries, moves and skipped commands."""

from dataclasses import replace

import pytest

from eraft.databases import BUCKET_OF
from eraft.node.replica.skipped_commands import Position
from eraft.shardkv.ownership import State
from eraft.tools.archive import objects
from eraft.tools.archive.contents import Unrestorable
from eraft.tools.archive.replaying import extraction, verification
from eraft.tools.archive.replaying.machine import Differs
from tests.sim import world as simulated
from tests.sim.conditions import Conditions
from tests.tools.archive.site import Site, keys_of

pytestmark = pytest.mark.slow


def test_a_new_process_and_another_replica_go_on_without_a_gap() -> None:
    site = Site(1)
    for node in (1, 2, 3):
        site.archiver.is_running = False
        site.ask(f"RPUSH q {node}", node=node)
        site.world.crash(node)
        site.archiver.restart()
        site.world.until(lambda: site.world.ready(1))
        site.mark()
        site.world.start(node)
        site.world.until(lambda: site.world.ready(1))
    newest = site.archive().newest
    assert (newest.track(1).history, newest.gaps) == (1, ())
    assert site.latest() == {"q": "1 2 3"}


def test_compacted_entries_leave_a_gap_between_restorable_moments() -> None:
    site = Site(1, conditions=Conditions(segment_bytes=8192, retention_bytes=1024, tail_bytes=1024))
    site.ask("SET k before")
    before_ms, site.archiver.is_running = site.mark(), False
    for _ in range(40):
        site.ask(f"SET k {'x' * 2000}")
        site.world.tick(3)
    site.ask("SET k after")
    site.archiver.restart()
    after_ms = site.mark()
    (gap,) = site.archive().newest.gaps
    assert before_ms <= gap.before_ms < gap.after_ms
    assert [site.at(it) for it in (before_ms, gap.before_ms)] == [{"k": "before"}] * 2
    assert [site.at(it) for it in (gap.after_ms, site.mark())] == [{"k": "after"}] * 2
    with pytest.raises(Unrestorable, match=r"gap at .*: the nearest moments are \S+Z and \S+Z"):
        site.at((gap.before_ms + after_ms) // 2)


def recover_without_the_last_writes(site: Site) -> tuple[int, int]:
    """Return the node that is left, and a moment that it has lost. The archiver is stopped."""
    world = site.world
    leader = world.leader(1)
    left = world.others(leader)[0]
    site.ask("SET k shared")
    site.mark()
    world.crash(left)
    for _ in range(8):
        site.ask("SET k lost", node=leader)
    lost_ms, site.archiver.is_running = site.mark(), False
    for node in world.others(left):
        world.crash(node)
    world.start(left)
    world.tick(100)
    for gid in (0, 1):
        assert world.admin(left, "RECOVER", str(gid), "ACCEPT-DATA-LOSS").startswith(b"$")
        world.until(lambda gid=gid: world.leader(gid) == left)
    return left, lost_ms


def test_a_position_that_a_recovery_has_used_again_needs_its_history() -> None:
    site = Site(1)
    left, _ = recover_without_the_last_writes(site)
    site.archiver.restart()
    position = site.writes()[-1].position
    for _ in range(8):
        site.ask("SET k new", node=left)
    assert [it.position for it in site.writes()].count(position) == 2
    with pytest.raises(Unrestorable, match=r"--history 2 for \S+Z, or --history 1 for \S+Z"):
        site.before(position)
    scratch = site.scratch()
    moments = [extraction.before(scratch, position, history) for history in (1, 2)]
    assert [keys_of(scratch, it) for it in moments] == [{"k": "lost"}, {"k": "new"}]
    _, (older, _) = scratch.archive.entries_at(1, position.entry_index)
    site.archiver.store.delete(objects.log_name(older.sequence))
    with pytest.raises(objects.Damaged, match="is missing"):
        site.before(position)
    scratch = site.scratch()
    assert keys_of(scratch, extraction.before(scratch, position, 2)) == {"k": "new"}


@pytest.mark.parametrize("writes", [0, 30], ids=["shorter-log", "longer-log"])
def test_a_recovery_begins_a_history_and_the_old_one_keeps_what_was_lost(writes: int) -> None:
    site = Site(1)
    left, lost_ms = recover_without_the_last_writes(site)
    for _ in range(writes):
        site.ask("SET other 1", node=left)
    site.archiver.restart()
    assert site.latest() == {"k": "shared"} | ({"other": "1"} if writes else {})
    assert site.archive().newest.track(1).history == 2
    assert site.at(lost_ms) == {"k": "lost"}
    scratch = site.scratch()
    for stretches in verification.check_objects(scratch.archive):
        verification.check_replays(scratch, stretches)


@pytest.mark.parametrize("behind", ["source", "target"])
def test_a_moved_database_is_there_once_if_one_group_is_archived_further(behind: str) -> None:
    site = Site()
    source, target = site.owner(0), site.owner(site.other_database())
    site.ask("RPUSH q a")
    site.mark()
    site.archiver.paused = {source if behind == "source" else target}
    site.world.tick(4)
    site.move(0, target)
    site.ask("RPUSH q b")
    if behind == "target":  # the source's newest base is without the database
        site.archiver.base_every_ms = 1
        site.archiver.restart()
    scratch = site.scratch()
    moment = extraction.latest(scratch)
    state = moment.replays[source].machine.ownership.states[BUCKET_OF[0]]
    assert state == (State.OWNED if behind == "source" else State.GONE)
    assert keys_of(scratch, moment) == {"q": "a b" if behind == "source" else "a"}
    if behind == "target":
        with pytest.raises(Unrestorable, match="only up to"):
            site.at(site.mark())


def test_moments_before_and_after_a_group_joins_and_one_leaves_are_restorable() -> None:
    site = Site(1)
    site.ask("RPUSH q a")
    first_ms, site.archiver.is_running = site.mark(), False
    assert site.world.meta(1, "JOIN", "2", "1", "2", "3").startswith(b"$")
    site.world.until(lambda: site.world.ready(2))
    site.move(0, 2)
    site.ask("RPUSH q b")
    site.archiver.restart()
    (push,) = site.writes(key=b"q")[1:]
    assert site.world.meta(1, "LEAVE", "1").startswith(b"$")
    site.world.until(lambda: 1 not in site.world.table.groups, 2000)
    site.ask("RPUSH q c")
    assert site.latest() == {"q": "a b c"}
    assert all(it.after_ms - it.before_ms < 500 for it in site.archive().newest.gaps)
    assert [site.at(it) for it in (first_ms, push.time_ms)] == [{"q": "a"}, {"q": "a b"}]


def test_a_replay_crosses_an_upgrade(monkeypatch) -> None:
    with monkeypatch.context() as older:
        older.setattr(simulated, "PROTOCOL", 4)
        site = Site(1)
    world, writes = site.world, ("XGROUP CREATE s g $ MKSTREAM", "XREADGROUP GROUP g c STREAMS s >")
    site.ask(*writes, "SET k old")
    site.ask("FLUSHDB")
    for node in world.ids:
        world.stop(node)
        world.start(node)
        world.until(lambda: world.ready(0) and world.ready(1))
    world.until(lambda: world.meta(1, "UPGRADE", "5").startswith(b"$"))
    world.until(lambda: world.nodes[1].replicas[1].rows.protocol == 5)
    site.ask(*writes, "SET k new", "FLUSHDB")
    old, new = site.writes(b"FLUSHDB")
    assert (old.sender, new.sender.user) == (None, b"default")
    assert [site.before(it.position).get("k") for it in (old, new)] == ["old", "new"]
    assert site.latest() == {} and site.archive().newest.protocol == 5


def step_clocks(site: Site, by_ms: int, *, of_archiver: bool) -> None:
    for node in site.world.ids:
        site.world.wall_offset_ms[node] = site.world.wall_offset_ms.get(node, 0) + by_ms
    site.archiver.ahead_ms += by_ms * of_archiver
    site.world.tick(80)


def test_wall_clocks_that_were_ahead_for_seconds_lose_no_later_write() -> None:
    site = Site(1)
    for by_ms in (3_600_000, -3_600_000):
        step_clocks(site, by_ms, of_archiver=False)
        site.ask(f"SET k {by_ms}")
    assert site.at(site.mark()) == {"k": "-3600000"}


def test_moments_that_all_clocks_have_passed_once_are_refused() -> None:
    site = Site(1)
    before_ms = site.mark()
    for by_ms in (3_600_000, -3_600_000):
        step_clocks(site, by_ms, of_archiver=True)
    site.ask("SET k 1")
    site.world.tick(80)
    assert (site.at(before_ms), site.latest()) == ({}, {"k": "1"})
    with pytest.raises(Unrestorable, match="has a gap"):
        site.at(site.archiver.now_ms())


def test_a_database_that_has_moved_twice_is_not_taken_from_its_first_group() -> None:
    site = Site()
    site.ask("SET k first")
    site.move(0, site.owner(site.other_database()))
    assert site.world.meta(1, "JOIN", "3", "1", "2", "3").startswith(b"$")
    site.world.until(lambda: site.world.ready(3))
    site.move(0, 3)
    site.mark()
    site.archiver.paused = {3}
    site.world.tick(4)
    site.ask("SET k third")
    with pytest.raises(Unrestorable, match="group 3 only up to"):
        site.at(site.mark())


def test_the_removal_of_an_unread_group_without_buckets_ends_the_lag() -> None:
    site = Site(1)
    assert site.world.meta(1, "JOIN", "2", "1", "2", "3").startswith(b"$")
    site.archiver.paused = {2}
    site.world.until(lambda: site.world.ready(2))
    site.archiver.restart()
    moment_ms = site.mark()
    assert site.archive().newest.archived_ms < moment_ms
    assert site.world.meta(1, "LEAVE", "2").startswith(b"$")
    site.world.until(lambda: 2 not in site.world.table.groups, 2000)
    site.mark()
    assert site.archive().newest.archived_ms > moment_ms


def test_a_group_that_is_removed_before_its_last_entries_are_read_leaves_a_gap() -> None:
    site = Site()
    source, site.archiver.is_running = site.owner(0), False
    site.ask("SET k 1")
    within_ms = site.world.nodes[1].replicas[source].now_ms
    site.world.tick(2)
    assert site.world.meta(1, "LEAVE", str(source)).startswith(b"$")
    site.world.until(lambda: source not in site.world.table.groups, 2000)
    site.archiver.restart()
    assert site.latest() == {"k": "1"}
    assert [it.gid for it in site.archive().gaps_within(within_ms, within_ms)] == [source]
    with pytest.raises(Unrestorable):
        site.at(within_ms)


@pytest.mark.parametrize("is_told", [True, False])
def test_a_skipped_command_is_skipped_again(is_told: bool, monkeypatch) -> None:
    site = Site(1, nodes=1)
    world, options = site.world, simulated.NodeOptions
    site.archiver.is_running = False
    site.ask("SET a 1", "SET skipped 1")
    position = Position(1, world.nodes[1].replicas[1].applied, 3)
    world.crash(1, power=False)
    with monkeypatch.context() as patch:
        patch.setattr(
            simulated,
            "NodeOptions",
            lambda **it: replace(options(**it), skip_commands=f"{position}"),
        )
        world.start(1)
    world.until(lambda: world.ready(1))
    assert site.ask("EXISTS a skipped") == [1]
    if not is_told:
        world.stop(1)
        world.start(1)
        world.until(lambda: world.ready(1))
    site.archiver.restart()
    (write,) = site.writes(key=b"a")
    site.mark()
    if is_told:
        assert site.at(write.time_ms) == {"a": "1"}
        assert site.archive().newest.track(1).base.index >= position.entry_index
    else:
        with pytest.raises(Differs, match="give --skip"):
            site.latest()
        assert site.latest(skips=[position]) == {"a": "1"}
        assert site.latest(checks_digests=False) == {"a": "1", "skipped": "1"}


def test_a_skipped_transaction_does_not_shift_a_cut_in_its_entry() -> None:
    site = Site(1)
    site.ask("RPUSH q a", "MULTI", "SET skipped 1", "EXEC", "DEL q")
    _, skipped, deletion = (it.position for it in site.writes())
    assert skipped.entry_index == deletion.entry_index
    scratch = site.scratch(skips=[skipped])
    assert keys_of(scratch, extraction.before(scratch, deletion)) == {"q": "a"}
