"""The archive of a cache has its evictions, so a replay needs no setting to repeat them."""

import pytest

from eraft import limits
from tests.node.relay.fronts import shard_of
from tests.tools.archive.site import Site

pytestmark = pytest.mark.slow


def test_an_archive_with_evictions_replays_to_the_same_keys(monkeypatch) -> None:
    site = Site(1)
    monkeypatch.setattr(limits, "MIN_DATABASE_BYTES", 1)
    written = {f"page:{n}": "v" * 1000 for n in range(40)}
    site.ask(*(f"SET {key} {value}" for key, value in written.items()))
    before_ms = site.mark()
    site.ask("CONFIG SET database-sizes 0=20kb:allkeys")
    shard = shard_of(site.world)
    site.world.until(lambda: bool(shard.sized))
    site.world.until(lambda: site.ask("DBSIZE")[0] <= 20)
    site.mark()
    (kept,) = site.ask("KEYS *")
    assert kept
    assert site.latest() == {key: written[key] for key in map(bytes.decode, kept)}
    assert site.at(before_ms) == written
