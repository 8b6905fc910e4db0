"""Stock client libraries with their default settings."""

from __future__ import annotations

from pathlib import Path

import pytest

from eraft.tools.cluster_client import admin
from eraft.types import BUCKETS
from tests.cli.local import wait_until
from tests.clients.library import LIBRARIES, Library, Missing, Reply, build
from tests.clients.load import StockLoad, explain_stock
from tests.cluster.nodes import Cluster
from tests.linear.checker import Operation

pytestmark = pytest.mark.slow


COMMANDS = 100


@pytest.fixture(
    params=[
        it if it == "redis-py" else pytest.param(it, marks=pytest.mark.downloads)
        for it in LIBRARIES
    ]
)
def name(request: pytest.FixtureRequest) -> str:
    """The name of a library, built. Skips the test if it cannot be had here."""
    name: str = request.param
    try:
        build(name)
    except Missing as why:
        pytest.skip(str(why))
    return name


def addresses(cluster: Cluster) -> list[str]:
    return [node["client"] for node in cluster.file()["nodes"]]


def test_a_library_passes_on_values_and_errors(name: str, cluster: Cluster, tmp_path: Path) -> None:
    log = tmp_path / "log"
    with log.open("w") as output, Library(name, addresses(cluster), output) as library:
        assert library.execute(("SET", name, 1))[0].error is None
        assert library.execute(("GET", "nothing")) == [Reply(None, None)]
        (refused,) = library.execute(("INCR", name, "twice"))
        assert "wrong number of arguments" in str(refused.error)
        assert library.execute(("INCR", name), ("APPEND", name, 0), ("GET", name)) == [
            Reply(2, None),
            Reply(2, None),
            Reply("20", None),
        ]
    assert log.read_text() == ""


@pytest.mark.ci
def test_no_error_reaches_an_application(name: str, cluster: Cluster, tmp_path: Path) -> None:
    with StockLoad(addresses(cluster), tmp_path / "log", names=(name,)) as load:
        wait_until(
            lambda: min(application.answered for application in load.applications) > COMMANDS,
            "every thread has its replies",
        )
    assert not load.crash
    assert not [it for it in load.failures if not it.expected]
    assert not any(map(explain_stock, load.histories().values()))


@pytest.mark.ci
def test_no_error_reaches_an_application_while_buckets_move(
    name: str, cluster: Cluster, tmp_path: Path
) -> None:
    where = cluster.node("n1")["admin"]

    def moved() -> bool:
        table = admin.ask(where, "META", "QUERY")
        return not table["moves"] and not table["wanted"]

    with StockLoad(addresses(cluster), tmp_path / "log", names=(name,)) as load:
        for gid in (2, 1):
            admin.ask(where, "META", "MOVE", gid, f"0-{BUCKETS // 16}")
            wait_until(moved, f"the buckets are with group {gid}")
    assert not load.crash
    assert not [it for it in load.failures if not it.expected]
    assert not any(map(explain_stock, load.histories().values()))


def test_a_slow_write_may_have_been_executed_twice() -> None:
    def history(returned: float) -> list[Operation]:
        return [
            Operation("INCR", b"", 0.0, returned, 2),
            Operation("GET", b"", returned, returned + 1, b"2"),
        ]

    assert explain_stock(history(0.01))
    assert not explain_stock(history(1.0))
    twice = Operation("GET", b"", 1.0, 2.0, b"a>a>")
    assert explain_stock([Operation("APPEND", b"a>", 0.0, 0.01, 2), twice])
    assert not explain_stock([Operation("APPEND", b"a>", 0.0, 1.0, 4), twice])
