"""Deleted keys give their disk space back, by themselves and by request."""

import os

import pytest

from eraft.tools.cluster_client import admin
from tests.cli.local import eraft, wait_until
from tests.cluster.nodes import Node, Wire

pytestmark = pytest.mark.system


def test_the_disk_space_of_deleted_keys_comes_back(node: Node) -> None:
    def size_mib() -> float:
        stats = admin.ask(node.admin, "STATUS")["stats"]
        return float(stats["files_bytes"] + stats["blob_files_bytes"]) / 2**20

    def compact() -> None:
        result = eraft("compact", "--node", node.admin)
        assert (result.returncode, "node 1: " in result.stdout) == (0, True), result.stderr

    node.start().open()
    with Wire(node.client) as wire:
        for number in range(40):
            assert wire.ask("SET", number, os.urandom(2**20)) == b"+OK\r\n"
        compact()
        assert wire.ask("DEL", 0) == b":1\r\n"
        compact()
        assert 39 < size_mib() < 40
        for number in range(1, 38):
            assert wire.ask("DEL", number) == b":1\r\n"
        wait_until(lambda: size_mib() < 3, "the node has compacted by itself")
