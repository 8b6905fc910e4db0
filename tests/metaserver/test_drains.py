"""The table keeps the drained machines, and the number of replicas that a group should have."""

from dataclasses import replace

import pytest

from eraft.metaserver import operations
from eraft.metaserver.change_texts import changes
from eraft.metaserver.diff import Diff
from eraft.metaserver.drains import replenishments
from eraft.metaserver.operations import Register, Replenish, Settle
from eraft.metaserver.table import ConfigTable
from tests.metaserver.conftest import Metaserver, register

ALL = range(1, 7)


def on_machine(node_id, machine):
    return Register(replace(register(node_id).address, machine=machine))


def order(meta, command, *, settles=True):
    reply = meta.request(operations.parse(command.encode().split()))
    for gid, group in meta.table.groups.items() if settles else ():
        meta.request(Settle(gid, group.joining, tuple(it.replica_id for it in group.leaving)))
    return reply


@pytest.fixture
def meta():
    """Group 1 has lost its replica on m3. Node 6 shares m1 with node 1."""
    meta = Metaserver(*(on_machine(it, f"m{it if it < 6 else 1}") for it in ALL))
    for command in ("JOIN 1 1 2 3", "DRAIN m3", "REPLICAS 1 REMOVE 3"):
        order(meta, command)
    return meta


@pytest.mark.parametrize(
    ("commands", "wanted"),
    [
        ([], 3),
        (["REPLICAS 1 ADD 4 REMOVE 2"], 3),
        (["DRAIN m2", "REPLICAS 1 REMOVE 2"], 3),
        (["DRAIN m2", "REPLICAS 1 REMOVE 2", "REPLICAS 1 ADD 4"], 3),
        (["FORGET 3"], 3),
        (["REPLICAS 1 ADD 4"], 0),
        (["REPLICAS 1 ADD 4 5"], 0),
        (["REPLICAS 1 REMOVE 2"], 0),
    ],
)
def test_a_group_lacks_replicas_until_it_has_them_or_is_to_have_fewer(meta, commands, wanted):
    for command in commands:
        order(meta, command)
    assert meta.table.groups[1].wanted_replicas == wanted


def test_two_requests_for_one_missing_replica_add_one(meta):
    assert "joining" in order(meta, "REPLENISH 1 4")
    assert "joining" not in order(meta, "REPLENISH 1 5")
    assert meta.table.groups[1].node_ids == (1, 2, 4)


@pytest.mark.parametrize("earlier", ["DRAIN m4", "REPLICAS 1 ADD 5 REMOVE 2"])
def test_a_request_that_another_change_has_overtaken_does_nothing(meta, earlier):
    order(meta, earlier, settles=False)
    before = meta.table
    assert order(meta, "REPLENISH 1 4", settles=False) == {"version": before.version}
    assert meta.table is before


@pytest.mark.parametrize(
    ("sound", "found"),
    [
        (ALL, [Replenish(1, (4,))]),
        ([1, 2, 5], [Replenish(1, (5,))]),
        ([1, 2, 3, 6], []),
        ([2, 4, 5, 6], []),
    ],
)
def test_a_replica_returns_to_a_free_machine_while_the_group_is_sound(meta, sound, found):
    assert replenishments(meta.table, sound) == found


def test_a_machine_is_drained_until_it_is_undrained_or_has_no_node(meta):
    assert order(meta, "DRAIN m9") == order(meta, "UNDRAIN m9") == "no node is on machine m9"
    for command in ("DRAIN m5", "DRAIN m4", "DRAIN m4", "DRAIN m1"):
        order(meta, command)
    assert meta.table.drained == ("m1", "m3", "m4", "m5")
    for command in ("UNDRAIN m3", "FORGET 4", "FORGET 6"):
        order(meta, command)
    meta.request(on_machine(5, "renamed"))
    assert meta.table.drained == ("m1",)


def test_the_intent_survives_json_and_diffs_and_is_in_the_history(meta):
    before = meta.table
    order(meta, "UNDRAIN m3", settles=False)
    assert ConfigTable.from_json(before.to_json()) == before
    assert Diff.from_json(Diff.between(before, meta.table).to_json()).apply(before) == meta.table
    assert changes(before, meta.table) == ["machine m3 is no longer drained"]
