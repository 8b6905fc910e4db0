"""`eraft cluster` and `eraft status` with directories and nodes of commit b6acc8a."""

import json
import socketserver
import subprocess
import sys
import threading

import pytest

from eraft.tools.cluster_client.admin import encode
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.local_cluster import cluster_nodes
from eraft.tools.supervisor.local_cluster.cluster_file import NodeEntry
from tests.cli.local import SEGMENT_SIZE_BYTES, Local, eraft

from .entries import RELEASES

pytestmark = pytest.mark.slow


ANSWERS = json.loads((RELEASES / "b6acc8a-admin.json").read_text())


@pytest.mark.ci
def test_the_running_program_starts_the_nodes_of_an_earlier_release(tmp_path):
    local = Local(tmp_path)
    try:
        flags = ("--nodes", 1, "--groups", 1, "--segment-size-bytes", SEGMENT_SIZE_BYTES)
        assert local.start(*flags).returncode == 0
        assert local.cluster("stop").returncode == 0
        file = local.file()
        del file["opened"]
        (node,) = file["nodes"]
        del node["http"], node["replaces"]
        index = node["command"].index("--http")
        del node["command"][index : index + 2]
        node["command"][0] = "/gone/bin/python"
        (tmp_path / "cluster.json").write_text(json.dumps(file))
        (tmp_path / "n2").mkdir()  # of a node that never registered

        result = local.start()
        assert result.returncode == 0, result.stderr
        assert local.node("n1")["command"][0] == sys.executable
        for words in (("restart", "n1"), ("add-node",), ("replace-node", "n1")):
            result = local.cluster(*words)
            assert result.returncode == 0, result.stderr
        assert [it["name"] for it in local.file()["nodes"]] == ["n3", "n4"]
        assert local.status()["served"]
    finally:
        local.end()


class Old(socketserver.StreamRequestHandler):
    """Answers as the admin port of a node of b6acc8a did."""

    def handle(self):
        while head := self.rfile.readline():
            words = []
            for _ in range(int(head[1:])):
                size = int(self.rfile.readline()[1:])
                words.append(self.rfile.read(size + 2)[:-2].decode())
            name = " ".join(words).removesuffix(" KEYS")
            known = json.dumps(ANSWERS[name]) if name in ANSWERS else None
            unknown = b"-ERR unknown command '%b': try STATUS, META or PING\r\n" % words[0].encode()
            self.wfile.write(unknown if known is None else encode(known)[len(b"*1\r\n") :])


@pytest.fixture
def old_node():
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Old) as server:
        server.daemon_threads = True
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield f"127.0.0.1:{server.server_address[1]}"
        server.shutdown()
        thread.join()


@pytest.mark.ci
def test_the_status_of_nodes_that_still_run_an_earlier_release(old_node):
    result = eraft("status", "--node", old_node, "--json")
    assert result.returncode == 0, result.stderr
    report = json.loads(result.stdout)
    assert (report["served"], report["metaserver"], report["table_version"]) == (True, "answers", 3)
    assert "16384 of 16384 buckets owned" in eraft("status", "--node", old_node).stdout


@pytest.mark.ci
def test_commands_that_an_earlier_release_does_not_know_say_so(old_node):
    for operation in ("status", "finish"):
        result = eraft("upgrade", operation, "--node", old_node)
        assert result.returncode == 1
        assert "this node runs an earlier eraft" in result.stderr


def test_a_node_of_an_earlier_release_without_its_metaserver_says_what_to_do(old_node, monkeypatch):
    monkeypatch.delitem(ANSWERS, "META QUERY")
    result = eraft("status", "--node", old_node)
    assert result.returncode == 1
    assert "Start all nodes with the same eraft" in result.stderr


def test_a_refused_restart_leaves_the_file_to_the_earlier_release(old_node, tmp_path):
    fields = ("name", "id", "state", "pid", "client", "peer", "admin", "data_dir", "log", "command")
    serves = str(tmp_path / "n1")
    with subprocess.Popen([sys.executable, "-c", "input()", serves], stdin=subprocess.PIPE) as node:
        rows = [
            ("n1", 1, "running", node.pid, "", "", old_node, serves, "", []),
            ("n2", 2, "stopped", None, "", "", "", str(tmp_path / "n2"), "", []),
        ]
        nodes = [dict(zip(fields, row, strict=True)) for row in rows]
        file = {"cluster_id": "c", "metaserver": ["n1", "n2"], "nodes": nodes, "groups": []}
        (tmp_path / "cluster.json").write_text(json.dumps(file))
        result = eraft("cluster", "restart", "n2", "--dir", tmp_path)
        node.kill()
    assert "n1 still run an older eraft" in result.stderr
    assert json.loads((tmp_path / "cluster.json").read_text()) == file


def test_no_node_is_started_that_the_running_ones_would_refuse(old_node):
    node = NodeEntry("n1", 1, "running", 1, "", "", old_node, "", "", [])
    with pytest.raises(CommandFailed, match="n1 still run an older eraft"):
        cluster_nodes.check_release([node])
    node.state = "stopped"
    cluster_nodes.check_release([node])
