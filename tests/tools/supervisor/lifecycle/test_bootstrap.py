"""Cluster bootstrap: mode, groups and buckets, from any number of callers."""

from collections.abc import Callable
from typing import Any

import pytest

from eraft.metaserver.operation_kinds import Operation
from eraft.metaserver.operations import Join, Mode, Open
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle import bootstrap
from tests.metaserver.conftest import Metaserver

GROUPS = {1: [1, 2], 2: [2, 1]}


def test_a_cluster_is_bootstrapped_once(meta: Metaserver) -> None:
    assert bootstrap.make_groups("", GROUPS, "standalone")
    assert not meta.table.opened
    assert {gid: [*meta.table.groups[gid].node_ids] for gid in GROUPS} == GROUPS
    bootstrap.open_buckets("")
    assert meta.table.opened
    assert not bootstrap.make_groups("", GROUPS, "cluster")
    assert meta.table.mode == "standalone"


@pytest.mark.parametrize("faster", [Join(1, (1, 2)), Open()])
def test_another_machine_may_be_faster(
    meta: Metaserver, monkeypatch: pytest.MonkeyPatch, faster: Operation
) -> None:
    ask: Callable[..., Any] = admin.ask

    def ask_late(where: str, *words: object) -> Any:
        if words[1] == type(faster).__name__.upper():
            meta.request(faster)
        return ask(where, *words)

    monkeypatch.setattr(admin, "ask", ask_late)
    assert bootstrap.make_groups("", GROUPS, "cluster")
    bootstrap.open_buckets("")
    assert meta.table.opened
    assert not meta.table.wanted


def test_a_faster_machine_may_want_fewer_groups(
    meta: Metaserver, monkeypatch: pytest.MonkeyPatch
) -> None:
    ask: Callable[..., Any] = admin.ask

    def ask_late(where: str, *words: object) -> Any:
        if words[1:3] == ("JOIN", 2):
            meta.request(Open())
        return ask(where, *words)

    monkeypatch.setattr(admin, "ask", ask_late)
    assert bootstrap.make_groups("", GROUPS, "cluster")
    bootstrap.open_buckets("")
    assert [meta.table.wanted_owners().count(gid) for gid in GROUPS] == [8192, 8192]


def test_a_cluster_that_has_just_opened_in_the_other_mode_is_reported(meta, monkeypatch):
    assert bootstrap.make_groups("", GROUPS, "cluster")
    ask = admin.ask

    def ask_late(where, *words):
        if words[1] == "MODE":
            meta.request(Open())
        return ask(where, *words)

    monkeypatch.setattr(admin, "ask", ask_late)
    with pytest.raises(admin.Refused, match="already open, in cluster mode"):
        bootstrap.make_groups("", GROUPS, mode="standalone")


def test_a_slower_machine_leaves_an_operators_move_alone(meta: Metaserver) -> None:
    assert bootstrap.make_groups("", GROUPS, "cluster")
    meta.request(Open())
    admin.ask("", "META", "MOVE", 2, "0-99")
    wanted = meta.table.wanted
    bootstrap.open_buckets("")
    assert meta.table.wanted == wanted != ()


def test_groups_wait_for_their_nodes(meta: Metaserver) -> None:
    with pytest.raises(CommandFailed, match="node 3 has not registered yet"):
        bootstrap.make_groups("", {**GROUPS, 3: [3, 1]}, "cluster")
    assert [*meta.table.groups] == [0]


def test_the_planned_mode_counts_whatever_the_table_had_before(meta: Metaserver) -> None:
    meta.request(Mode("standalone"))
    assert bootstrap.make_groups("", GROUPS, "cluster")
    assert meta.table.mode == "cluster"
