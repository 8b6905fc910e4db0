"""The archiver gets a digest only if it is that of whole entries."""

import orjson
import pytest

from eraft.node.admin.archive_commands import Archiving
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("is_partial", [False, True])
def test_a_replica_in_the_middle_of_an_entry_tells_no_digest(is_partial):
    world = opened()
    replies = []
    with world.acting(world.leader(1)) as node:
        rows = node.replicas[1].rows
        rows.partial = is_partial
        Archiving(node, bool).read_log(1, 1, replies.append, replies.append)
    world.until(lambda: bool(replies))
    assert orjson.loads(replies[0][0])["digest"] == (None if is_partial else rows.digest)
