"""Moments are those of the wall clocks, also if a group's clock differs from them."""

import pytest

from tests.tools.archive.site import Site

pytestmark = pytest.mark.slow


def test_a_moment_lacks_later_writes_after_the_wall_clocks_have_jumped() -> None:
    site = Site(1)
    site.ask("SET k early")
    site.archiver.ahead_ms = 3_600_000
    site.world.wall_offset_ms |= dict.fromkeys(site.world.ids, site.archiver.ahead_ms)
    site.world.tick(80)
    moment = site.mark()
    site.ask("SET k late")
    assert site.archive().newest.track(1).offset_ms
    assert site.at(moment) == {"k": "early"}
    assert site.writes()[-1].time_ms > moment
