"""The pushes that `eraft archive log --pushes` finds."""

import pytest

from eraft._impl import resp
from eraft.archive.contents import Unrestorable
from eraft.archive.replaying import pushes
from eraft.node.shards.shard_base import NoReply
from eraft.shardkv import batches
from tests.archive.site import Site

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
