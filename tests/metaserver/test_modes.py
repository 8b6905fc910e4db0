"""The choice of a cluster's mode, and when the databases of standalone mode move."""

from dataclasses import replace

import pytest

from eraft.databases import BUCKET_OF, CLUSTER, STANDALONE, buckets_within
from eraft.errors import ProtocolError
from eraft.metaserver import operations
from eraft.metaserver.change_texts import changes
from eraft.metaserver.operations import (
    Cancel,
    Done,
    Join,
    Leave,
    Mode,
    Move,
    Open,
    Plan,
    Rebalance,
    Register,
    Weight,
)
from eraft.metaserver.planning import next_moves
from eraft.metaserver.table import ConfigTable
from eraft.types import BUCKETS, PROTOCOL
from tests.metaserver.conftest import Metaserver, register

CURRENT = Register(replace(register(1).address, protocol=PROTOCOL))
OLDER = Register(replace(register(2).address, protocol=2))
NEIGHBOURS = sorted((BUCKET_OF[0], BUCKET_OF[4]))
"""Close enough for one move."""


@pytest.fixture
def meta() -> Metaserver:
    """A cluster in standalone mode whose group 2 has joined late."""
    return Metaserver(CURRENT, Mode(STANDALONE), Join(1, (1,)), Open(), Join(2, (1,)))


def test_the_mode_can_be_changed_until_the_cluster_opens() -> None:
    meta = Metaserver(CURRENT, Join(1, (1,)), Mode(STANDALONE), Mode(CLUSTER))
    before = meta.table
    assert "mode" not in before.to_dict()  # earlier releases refuse unknown fields
    meta.request(operations.parse([b"MODE", b"Standalone"]))
    assert changes(before, meta.table) == ["the cluster is in standalone mode"]
    meta.unchanged(Mode(STANDALONE))
    meta.request(Open())
    assert "already open, in standalone mode" in meta.refused(Mode(CLUSTER))
    assert ConfigTable.from_dict(meta.table.to_dict()).mode == STANDALONE


def test_standalone_mode_needs_nodes_that_know_it() -> None:
    assert "upgrade them: 2" in Metaserver(CURRENT, OLDER).refused(Mode(STANDALONE))
    late = Metaserver(CURRENT, Mode(STANDALONE), OLDER, Join(1, (1,)))
    assert "upgrade them: 2" in late.refused(Open())


@pytest.mark.parametrize(
    "command",
    ["MODE", "MODE single", "MODE cluster cluster", "MOVE 1 db16", "MOVE 1 db", "MOVE 1 db1-3"],
)
def test_unknown_modes_and_databases_are_refused(command: str) -> None:
    with pytest.raises(ProtocolError, match="(mode|database): must be"):
        operations.parse(command.encode().split())


def test_a_database_moves_on_request_and_not_for_balance(meta: Metaserver) -> None:
    for request in (Rebalance(), Rebalance("load", (5, 0, 1, 7))):
        assert "eraft meta move GID dbN" in meta.unchanged(request)["note"]
    reply = meta.request(operations.parse([b"MOVE", b"2", b"db3"]))
    assert reply["note"] == "databases to move: db3 from group 1 to 2"
    assert meta.table.wanted == ((BUCKET_OF[3], BUCKET_OF[3], 2),)


def test_a_rebalance_empties_a_group_only_while_that_leaves(meta: Metaserver) -> None:
    for request in (Leave(1), Cancel(((0, BUCKETS - 1),)), Rebalance()):
        meta.request(request)
    assert {*meta.table.wanted_owners()} == {2}
    for request in (Weight(1, 1), Rebalance()):
        meta.request(request)
    assert not meta.table.wanted


@pytest.mark.parametrize("upwards", [False, True])
def test_a_move_has_at_most_one_database(meta: Metaserver, upwards: bool) -> None:
    first, last = NEIGHBOURS
    if upwards:  # the range begins where that of its owner does
        meta.request(Move(2, ((first - 1, first - 1),)))
        meta.request(Done(meta.request(Plan(first - 1, first - 1, 1, 2))["version"]))
    meta.request(Move(2, ((first, last),)))
    assert "several databases" in meta.refused(Plan(first, last, 1, 2))
    plans = next_moves(meta.table, {1, 2}).plans
    moved = [buckets_within(plan.start, plan.end) for plan in plans]
    assert moved == sorted([[first], [last]], reverse=not upwards)
    for plan in plans:
        meta.request(Done(meta.request(plan)["version"]))
    assert meta.table.owns(2, first, last)
