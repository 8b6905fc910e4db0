"""The prefetch of a script ends with its wait, so that it cannot pile up while threads hang."""

import pytest

from eraft import limits
from tests.node.disk.cold_store import KEYS, cold
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow


def test_the_rows_of_a_script_that_has_run_are_not_wanted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "PREFETCH_THREADS", 0)
    world, client = cold()
    client.ask(encoded(b"EVAL", b"return 1", b"1", KEYS[0]))
    (prefetch,) = world.nodes[client.node_id].prefetching._reads
    assert prefetch.is_wanted()
    world.until(lambda: bool(client.received))
    assert not prefetch.is_wanted()
