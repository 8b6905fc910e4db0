"""An archiver never goes on without records that it cannot read or fetch."""

import re
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from redis import Redis

from eraft import __version__
from eraft.tools.archive.contents import Archive
from eraft.tools.archive.stores import open_store
from eraft.tools.times import now_ms
from eraft.types import PROTOCOL
from tests.cli.local import WAIT_S, eraft, wait_until
from tests.cluster.archives import Archiver, ok, refused
from tests.cluster.nodes import Cluster, Versioned, running

pytestmark = pytest.mark.system

WITHOUT_A_SETTING = """
import sys
from eraft.cli.main import main
from eraft.metaserver import users
del users._ACCOUNTS.readers["max_returns"], users._ACCOUNTS._since["max_returns"]
sys.exit(main())
"""
WITHOUT_THE_METASERVER = """
import sys
from eraft.cli.main import main
from eraft.tools.cluster_client.admin import Connection, Unanswered
def json(connection, *words, json=Connection.json):
    if words[0] == "META":
        raise Unanswered("the metaserver did not answer in time")
    return json(connection, *words)
Connection.json = json
sys.exit(main())
"""
WITH_A_STALE_NODE = """
import sys
from eraft.cli.main import main
from eraft.tools.cluster_client.admin import Connection
def json(connection, *words, json=Connection.json):
    reply = json(connection, *words)
    return reply | {"users_revision": 0} if words[0] == "ARCHIVED" else reply
Connection.json = json
sys.exit(main())
"""
WITH_AN_EARLIER_NODE = """
import sys
from eraft.cli.main import main
from eraft.tools.cluster_client.admin import Connection
def json(connection, name, *words, json=Connection.json):
    return json(connection, "UNKNOWN" if name == "ARCHIVER" else name, *words)
Connection.json = json
sys.exit(main())
"""


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Cluster]:
    flags = ("--mode", "standalone", "--nodes", 1, "--replicas", 1, "--groups", 1)
    with running(tmp_path / "site", *flags) as cluster:
        yield cluster


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Versioned]:
    node = Versioned(tmp_path / "node").format().start()
    try:
        node.open()
        yield node
    finally:
        node.end()


def test_an_older_archiver_holds_up_an_upgrade_or_else_stops(node: Versioned, tmp_path) -> None:
    where, owner = ("--node", node.admin), Cluster(tmp_path / "no cluster")
    archiver = Archiver(owner, tmp_path / "archive", node=node.admin)
    try:
        archiver.wait_for()
        node.change(is_next=True)
        row = rf"archiver +{__version__} +{PROTOCOL}\n"
        wait_until(lambda: re.search(row, ok("upgrade", "status", *where)), "it is heard")
        wait_until(lambda: "once all" in ok("upgrade", "status", *where), "the node has registered")
        assert f"the archiver runs eraft {__version__}" in refused(1, "upgrade", "finish", *where)

        archiver.process.send_signal(signal.SIGSTOP)
        finished = eraft("upgrade", "finish", *where)
        assert finished.returncode == 0 and "the archiver is silent" in finished.stderr
        archiver.process.send_signal(signal.SIGCONT)
        assert archiver.process.wait(WAIT_S) == 1
    finally:
        owner.end()
    complaint = f"the cluster uses version {PROTOCOL + 1}"
    assert complaint in archiver.log.read_text()
    assert complaint in refused(1, "archive", "run", archiver.url, *where)


def test_an_archiver_stops_at_a_setting_that_it_cannot_read(site: Cluster, tmp_path: Path) -> None:
    program = [sys.executable, "-P", "-c", WITHOUT_A_SETTING]
    archiver = Archiver(site, tmp_path / "archive", program=program)
    archiver.wait_for()
    with Redis.from_url(site.url()) as client:
        client.config_set("max-returns", 3)
    assert archiver.process.wait(WAIT_S) == 1
    last_line = archiver.log.read_text().splitlines()[-1]
    assert "cannot read a record of this cluster" in last_line and "'max_returns'" in last_line


def test_users_that_cannot_be_fetched_count_as_a_lag(site: Cluster, tmp_path: Path) -> None:
    program = [sys.executable, "-P", "-c", WITHOUT_THE_METASERVER]
    archiver = Archiver(site, tmp_path / "archive", program=program)
    wait_until(lambda: "did not answer in time" in archiver.log.read_text(), "it logs the fault")
    assert site.status()["archive"]["lag_s"] >= 5
    archiver.process.terminate()
    assert archiver.process.wait(WAIT_S) == 1
    assert "the users, functions and settings were not read" in archiver.log.read_text()


def test_a_stopping_archiver_stores_the_last_change_of_users(site: Cluster, tmp_path: Path) -> None:
    program = [sys.executable, "-P", "-c", WITH_A_STALE_NODE]
    archiver = Archiver(site, tmp_path / "archive", program=program)
    archiver.wait_for()
    with Redis.from_url(site.url()) as client:
        client.execute_command("ACL", "SETUSER", "late")
    archiver.stop()
    assert "late" in Archive(open_store(archiver.url)).accounts(now_ms()).users


def test_an_archiver_reports_to_a_node_of_an_earlier_release(site: Cluster, tmp_path: Path) -> None:
    program = [sys.executable, "-P", "-c", WITH_AN_EARLIER_NODE]
    Archiver(site, tmp_path / "archive", program=program)
    wait_until(lambda: site.node_status("n1")["archive"], "the node hears of the archive")
