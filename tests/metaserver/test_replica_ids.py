"""The ids of replicas that are added to a group."""

from eraft.metaserver.operations import Join, Replicas, Settle
from tests.metaserver.conftest import Metaserver, register


def test_the_id_of_a_removed_replica_is_not_used_again() -> None:
    meta = Metaserver(*map(register, range(1, 4)))
    meta.request(Join(1, (1, 2, 3)))
    meta.request(Replicas(1, (), (3,)))
    meta.request(Settle(1, (), (6,)))
    assert meta.table.removed(1, 6)
    assert meta.request(Replicas(1, (3,), ()))["joining"] == [7]
