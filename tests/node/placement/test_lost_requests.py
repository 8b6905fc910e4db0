"""Requests to the metaserver outlive its leader."""

from typing import Any

from eraft.metaserver.operations import Pause, encode
from eraft.node.table.meta_replica import RETRY, MetaReplica
from tests.sim.opening import opened


def test_a_request_whose_entry_may_be_lost_is_sent_again() -> None:
    world = opened()
    answers: list[dict[str, Any]] = []
    with world.acting(world.leader(0)) as node:
        replica = node.replicas[0]
        assert isinstance(replica, MetaReplica)
        replica.request(encode("a", Pause()), answers.append)
        replica.proposals.give_up()
    assert answers == [RETRY]
