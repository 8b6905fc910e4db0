"""What a node remembers of the archive."""

import pytest

from eraft import limits
from eraft.types import PROTOCOL
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


def test_a_new_gap_outlasts_a_crash() -> None:
    world = opened(nodes=1)
    now_ms = world.nodes[1].turn.wall_ms
    for gap_ms in (0, now_ms):
        with world.acting(1) as node:
            node.catalog.archive.take(1, now_ms, gap_ms)
        world.tick(10)
    world.crash(1)
    world.start(1)
    assert world.nodes[1].catalog.archive.gap_ms == now_ms


def tell(world: World, *identity: int, introduction: str = "") -> None:
    """Send a note as an archiver does, on one connection."""
    now_ms = world.nodes[1].turn.wall_ms
    lines = f"{introduction}\r\n" if introduction else ""
    replies = world.send_admin(1, f"{lines}ARCHIVED", 1, now_ms, 0, *identity).replies
    received = bytearray()

    def is_answered() -> bool:
        received.extend(replies.take())
        return b"users_revision" in received

    world.until(is_answered)


def upgrade(world: World) -> bytes:
    return world.admin(1, "META", "UPGRADE", str(PROTOCOL))


def wait_for_silence(world: World) -> None:
    turn = world.nodes[1].turn
    end_s = turn.now_s + limits.ARCHIVER_SILENT_S
    while turn.now_s <= end_s:
        world.tick(10)


@pytest.mark.parametrize(("identity", "protocol"), [((), 5), ((1, 2), 6)])
def test_a_released_archiver_is_noticed_until_a_new_one_replaces_it(
    identity: tuple[int, ...], protocol: int, caplog: pytest.LogCaptureFixture
) -> None:
    world = opened(nodes=1)
    note = world.nodes[1].catalog.archive
    tell(world, *identity)
    tell(world)
    assert (note.described()["protocol"], note.described()["outdated"]) == (protocol, True)
    assert caplog.text.count("restart it with the new eraft") == 1
    assert upgrade(world).startswith(b"-TRYAGAIN the archiver runs eraft 0.")
    tell(world, introduction=f"ARCHIVER {PROTOCOL} 1.2.3")
    assert (note.described()["version"], note.is_outdated) == ("1.2.3", False)
    assert not upgrade(world).startswith(b"-")


def test_a_stopped_or_forgotten_archiver_holds_up_no_upgrade() -> None:
    world = opened(nodes=1)
    tell(world)
    wait_for_silence(world)
    assert not upgrade(world).startswith(b"-")
    tell(world)
    world.admin(1, "ARCHIVED", "0", "0", "0")
    assert not upgrade(world).startswith(b"-")


def test_a_restarted_node_waits_for_the_archiver_before_an_upgrade() -> None:
    world = opened(nodes=1)
    tell(world)
    world.tick(10)
    world.crash(1)
    world.start(1)
    world.until(lambda: world.ready(0))
    assert b"has not heard from the archiver" in upgrade(world)
    assert not world.nodes[1].catalog.archive.is_outdated
    wait_for_silence(world)
    assert not upgrade(world).startswith(b"-")


@pytest.mark.parametrize("words", ["7", "x 1.0", "7 <b>", "7 1.0 more", "7 " + "1" * 1000])
def test_a_wrong_introduction_is_refused(words: str) -> None:
    assert opened(nodes=1).admin(1, "ARCHIVER", words).startswith(b"-ERR")
