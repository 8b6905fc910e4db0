"""The pushes that `eraft archive log --pushes` finds."""

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.node.shards.shard_base import NoReply
from eraft.shardkv import batches
from eraft.tools.archive import objects
from eraft.tools.archive.contents import Unrestorable
from eraft.tools.archive.objects import Damaged, Gap
from eraft.tools.archive.replaying import commands, pushes
from tests.tools.archive.site import Site

pytestmark = pytest.mark.slow


def pushed(site: Site, from_ms: int, to_ms: int) -> list[str]:
    found = pushes.between(site.scratch(), 0, b"q", from_ms, to_ms)
    return [b" ".join(args).decode() for _, args in found]


def test_only_pushes_that_have_taken_effect_are_found() -> None:
    site = Site()
    site.ask("LPUSH q early", "DEL q")
    from_ms = site.mark()
    site.world.connect(2).ask("BRPOP q 0")
    site.ask("LPUSH q taken", "RPUSHX q nowhere", "LPUSH other q", "SELECT 1", "LPUSH q elsewhere")
    site.ask("SET q text", "LPUSH q wrongtype", "DEL q", "SET watched 1")
    site.ask("WATCH watched", "INCR watched", "MULTI", "LPUSH q aborted", "EXEC")
    site.ask("MULTI", "RPUSH q a b", "RPUSHX q c", "EXEC")
    site.ask("EVAL \"redis.call('lpush', 'q', 'scripted')\" 0", "DEL q")
    leader = site.world.leader(site.owner(0))
    push = resp.encode_command([b"LPUSH", b"{db0}q", b"once"])
    for _ in range(2):
        with site.world.acting(leader) as node:
            batch = [batches.BATCH, b"{db0}", batches.ID.pack(9, 1, 1), b"", push]
            node.replicas[site.owner(0)].add(batch, NoReply(1, node.turn.now_s))
        site.world.tick(2)
    to_ms = site.mark()
    site.ask("LPUSH q late")
    wanted = ["LPUSH q taken", "RPUSH q a b", "RPUSH q c", "LPUSH q scripted", "LPUSH q once"]
    assert pushed(site, from_ms, to_ms) == wanted


def test_a_push_behind_the_end_of_its_batch_is_found_once(monkeypatch) -> None:
    monkeypatch.setattr(limits, "BATCH_REPLY_BYTES", 50)
    site = Site()
    from_ms = site.mark()
    site.ask(*(wanted := [f"LPUSH q {it}" for it in range(5)]))
    to_ms = site.mark()
    logged = [*commands.writes(site.scratch().archive, commands.Filter(from_ms, to_ms))]
    assert len(logged) > len(wanted), "the front has sent some again"
    assert pushed(site, from_ms, to_ms) == wanted


def test_pushes_of_a_group_that_is_behind_are_refused() -> None:
    site = Site()
    from_ms, site.archiver.paused = site.mark(), {site.owner(0)}
    site.world.tick(4)
    site.ask("RPUSH q a")
    with pytest.raises(Unrestorable, match="all groups only up to"):
        pushed(site, from_ms, site.mark())


def test_pushes_on_both_sides_of_a_base_are_found() -> None:
    site = Site(1)
    site.archiver.base_every_ms = 1000
    site.archiver.restart()
    from_ms = site.mark()
    site.ask("RPUSH q a")
    site.world.until(lambda: site.archiver.recorder.tracks[1].base.time_ms > from_ms + 500)
    site.ask("RPUSH q b")
    assert pushed(site, from_ms, site.mark()) == ["RPUSH q a", "RPUSH q b"]


def test_pushes_keep_their_order_across_a_move() -> None:
    site = Site()
    from_ms, gids = site.mark(), [site.owner(site.other_database()), site.owner(0)]
    for number, gid in enumerate(gids):
        site.ask(f"RPUSH q {number}")
        site.move(0, gid)
    site.ask("RPUSH q 2")
    assert pushed(site, from_ms, site.mark()) == ["RPUSH q 0", "RPUSH q 1", "RPUSH q 2"]


def test_pushes_in_a_missing_first_object_are_not_passed_over() -> None:
    site = Site(1)
    site.archiver.is_running = False
    site.world.tick(2)
    site.ask("RPUSH q a")
    site.archiver.restart()
    (push,), to_ms = site.writes(), site.mark()
    header, _ = site.archive().find_entry(*push.position[:2])
    site.archiver.store.delete(objects.log_name(header.sequence))
    with pytest.raises(Damaged, match="is missing"):
        pushed(site, push.time_ms, to_ms)


def test_a_gap_is_known_behind_many_later_ones() -> None:
    site = Site(1)
    from_ms, to_ms = site.mark(), site.mark()
    gaps = [Gap(1, from_ms, to_ms), *(Gap(2, to_ms + it, to_ms + it + 1) for it in range(80))]
    for number, gap in enumerate(gaps):
        site.archiver.recorder.add_gap(gap)
        if number >= 40:
            site.archiver.recorder.cut()
    with pytest.raises(Unrestorable, match="group 1 has a gap"):
        pushed(site, from_ms, to_ms)
    assert site.archive().gaps == gaps


def test_pushes_of_a_group_that_has_given_up_its_buckets_are_awaited() -> None:
    site = Site(1)
    assert site.world.meta(1, "JOIN", "2", "1", "2", "3").startswith(b"$")
    site.world.until(lambda: site.world.ready(2) and not site.world.table.moves)
    site.move(0, 2)
    from_ms, site.archiver.paused = site.mark(), {2}
    site.world.tick(4)
    site.ask("RPUSH q a")
    to_ms = site.mark()
    site.move(0, 1)
    assert 2 not in site.world.table.owners()
    with pytest.raises(Unrestorable, match="all groups only up to"):
        pushed(site, from_ms, to_ms)
    site.archiver.paused = set()
    assert pushed(site, from_ms, to_ms) == ["RPUSH q a"]


def test_pushes_of_a_group_that_had_buckets_only_while_the_archiver_was_down_are_awaited() -> None:
    site = Site(1)
    assert site.world.meta(1, "JOIN", "2", "1", "2", "3").startswith(b"$")
    site.world.until(lambda: site.world.ready(2) and not site.world.table.moves)
    from_ms, site.archiver.is_running = site.mark(), False
    site.move(0, 2)
    site.ask("RPUSH q a")
    site.move(0, 1)
    to_ms, site.archiver.paused = site.archiver.now_ms(), {2}
    site.archiver.restart()
    with pytest.raises(Unrestorable, match="all groups only up to"):
        pushed(site, from_ms, to_ms)
    site.archiver.paused = set()
    assert pushed(site, from_ms, to_ms) == ["RPUSH q a"]
