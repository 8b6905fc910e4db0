"""The nodes through which `eraft machine` reaches a cluster."""

from argparse import Namespace

import pytest

from eraft.cli.flags import cluster_flags
from eraft.cli.machines import machine_command
from eraft.cli.machines.machine_command import access, machine_rows
from eraft.tools.cluster_client import status_report
from eraft.tools.supervisor.lifecycle.member_changes import Members


def test_a_node_that_is_cut_off_is_asked_after_the_others(monkeypatch):
    missed = {1: [2, 3], 2: [1], 3: [1]}
    nodes = [
        {"node_id": node_id, "table_version": 1, "unconnected": [{"node_id": it} for it in others]}
        for node_id, others in missed.items()
    ]
    table = {"nodes": {str(it): {"admin": f"127.0.0.1:{it}"} for it in missed}}
    monkeypatch.setattr(cluster_flags, "find_status", lambda _: {"nodes": nodes})
    monkeypatch.setattr(status_report, "known_table", lambda _: table)
    monkeypatch.setattr(Members, "wait_led", lambda *_: None)
    assert [*access(Namespace(timeout_s=60)).nodes.addresses] == [2, 3, 1]


def test_the_list_has_no_removed_machine_though_its_node_was_asked():
    nodes = [{"node_id": 1, "machine": "m1", "removed": True}, {"node_id": 2, "machine": "m2"}]
    assert [it["machine"] for it in machine_rows({"nodes": nodes, "groups": []})] == ["m2"]


def test_an_interrupted_command_names_its_local_cluster_in_the_hint():
    args = Namespace(node=None, dir="my cluster")
    hint = "to continue, run: eraft machine drain 'm;1' --dir 'my cluster'"
    resumable = machine_command._resumable(args, "drain", "m;1")
    with pytest.raises(KeyboardInterrupt, match=hint), resumable:
        raise KeyboardInterrupt
