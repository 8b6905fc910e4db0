"""Collections of all types are backed up and restored in a real cluster."""

from __future__ import annotations

import itertools
from pathlib import Path
from typing import Any

import pytest

from eraft.cli.main import main
from eraft.tools.cluster_client import admin
from tests.cluster.nodes import Cluster
from tests.shardkv.types import samples
from tests.shardkv.types.samples import contents

pytestmark = pytest.mark.system


JOBS = [b"%06d" % number * 10 for number in range(20_000)]


def test_all_types_come_back_although_replies_are_lost_and_a_leader_dies(
    cluster: Cluster,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def execute(*args: bytes) -> Any:
        where = cluster.node("n1")["client"]
        while True:
            try:
                with admin.Connection(where) as connection:
                    return connection.call(*args)
            except admin.Refused as error:
                assert str(error).startswith("MOVED"), error
                where = str(error).split()[2]

    def lose_replies(connection: admin.Connection, data: bytes, count: int) -> Any:
        replies = pipeline(connection, data, count)
        if b"ERAFT.ONCE" in data and isinstance(replies[0], int):
            number = next(pieces)
            if number == 3:
                cluster.do("kill", leader)
            if number % 3 == 0:
                raise admin.Unreachable("the reply is lost")
        return replies

    with cluster.client() as client:
        client.flushall()
        keys = [*samples.fill(execute, 30), b"jobs"]
        execute(b"RPUSH", b"jobs", *JOBS)
        expected = [contents(execute, key) for key in keys]
        port = client.get_node_from_key("jobs").port
        leader = next(
            it for it in cluster.names() if cluster.node(it)["client"].endswith(f":{port}")
        )
        node = next(cluster.node(it)["admin"] for it in cluster.names() if it != leader)
        assert main(["backup", "create", str(tmp_path / "b"), "--node", node]) == 0
        client.flushall()
    pipeline, pieces = admin.Connection.pipeline, itertools.count()
    monkeypatch.setattr(admin.Connection, "pipeline", lose_replies)
    assert main(["backup", "restore", str(tmp_path / "b"), "--node", node]) == 0
    assert f"{len(keys)} keys were restored" in capsys.readouterr().out
    assert next(pieces) > 6
    cluster.repair()
    assert [contents(execute, key) for key in keys] == expected
