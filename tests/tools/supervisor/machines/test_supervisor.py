"""The supervisor of a machine lets others join, and has the cluster opened."""

import asyncio
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from eraft.errors import ConfigError
from eraft.tools.cluster_client import admin, credentials
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from eraft.tools.supervisor.machines import port, record
from eraft.tools.supervisor.machines.agreement import BootstrapPlan
from eraft.tools.supervisor.machines.record import Record
from eraft.tools.supervisor.machines.supervisor import MACHINE_JOIN_STEPS, Supervisor
from eraft.tools.supervisor.machines.up_settings import Settings
from tests.tools.supervisor.machines.fake_cluster import Cluster

PLAN = BootstrapPlan("shop:1", {"m1": (1, 2, 3)}, {1: "10.0.0.1:16379"})


@pytest.fixture
def supervisor(tmp_path: Path) -> Supervisor:
    """The supervisor of a machine whose cluster is bootstrapped."""
    record.write(tmp_path, Record("m1", PLAN, founded=True, formatted=True))
    return Supervisor(Settings("m1", {"m1": "10.0.0.1:6379"}, tmp_path, "shop", 3, None))


def test_machines_that_join_at_the_same_time_get_nodes_of_their_own(supervisor: Supervisor) -> None:
    supervisor._table = Cluster({"m1": 3}).table()
    joined = [supervisor._answer({"ask": "join", "nodes": nodes}) for nodes in (2, 1)]
    assert [plan.node_ids for plan in joined if isinstance(plan, BootstrapPlan)] == [
        {"": (4, 5)},
        {"": (6,)},
    ]


@pytest.mark.parametrize(
    ("user", "error", "waits_for"),
    [
        ("", "NOAUTH Authentication required.", ""),
        ("default", "NOAUTH Authentication required.", "NOAUTH Authentication required."),
        ("", "no group has joined", "no group has joined"),
    ],
)
def test_a_machine_without_the_password_leaves_the_opening_to_others(
    supervisor: Supervisor,
    monkeypatch: pytest.MonkeyPatch,
    user: str,
    error: str,
    waits_for: str,
) -> None:
    def refuse(*_: object) -> None:
        raise admin.Refused(error)

    monkeypatch.setattr(admin, "ask", refuse)
    monkeypatch.setattr(credentials.mine, "user", user)
    assert supervisor._prevents_opening(PLAN) == waits_for


def test_a_machine_joins_by_a_later_one_only_if_the_first_stays_silent(tmp_path: Path) -> None:
    base = choose_base_port(2)
    first, second = f"127.0.0.1:{base}", f"127.0.0.1:{base + 1}"

    class Listed(Settings):
        def supervisor(self, machine: str) -> str:
            return {"m0": first, "m1": second}[machine]

    machines = {name: f"127.0.0.{n}:6379" for n, name in enumerate(("m0", "m1", "m2"), 1)}
    settings = Listed("m1", machines, tmp_path / "m1", "shop", 3, None)
    record.write(settings.data_dir, Record("m1", PLAN, founded=True, formatted=True))
    member = Supervisor(settings)
    member._table = Cluster({"m1": 3}).table()
    joining = Supervisor(replace(settings, machine="m2", data_dir=tmp_path / "m2"))

    async def steps() -> list[bool]:
        with closing(port.serve(second, member._answer, None, "shop")):
            return [await joining._step() for _ in range(MACHINE_JOIN_STEPS + 1)]

    assert asyncio.run(steps()) == [False] * MACHINE_JOIN_STEPS + [True]


def test_a_machine_that_restarts_or_joins_has_the_mode_of_its_cluster(tmp_path: Path) -> None:
    where = f"127.0.0.1:{choose_base_port(1)}"

    class Listed(Settings):
        def supervisor(self, machine: str) -> str:
            return where

    machines = {"m1": "127.0.0.1:6379", "m2": "127.0.0.2:6379"}
    settings = Listed("m1", machines, tmp_path / "m1", "shop", 3, None)
    record.write(settings.data_dir, Record("m1", replace(PLAN, mode="standalone"), founded=True))
    refusal = "--mode cluster: cluster shop:1 is in standalone mode"
    with pytest.raises(ConfigError, match=refusal):
        Supervisor(replace(settings, mode="cluster"))
    member = Supervisor(settings)
    member._table = Cluster({"m1": 3}).table()

    async def join(mode: str) -> None:
        own = replace(settings, machine="m2", data_dir=tmp_path / "m2", mode=mode)
        with closing(port.serve(where, member._answer, None, "shop")):
            await Supervisor(own)._step()

    with pytest.raises(ConfigError, match=refusal):
        asyncio.run(join("cluster"))
    asyncio.run(join(""))
    assert record.read(tmp_path / "m2").plan.mode == "standalone"


@pytest.mark.parametrize("mode", ["cluster", "standalone"])
def test_a_machine_warns_of_sentinel_ports_in_cluster_mode(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, mode: str
) -> None:
    settings = Settings("m1", {"m1": "10.0.0.1:6379"}, tmp_path, "shop", 3, None)
    supervisor = Supervisor(replace(settings, sentinel_ports=True))
    supervisor._open = AsyncMock(side_effect=InterruptedError)
    known = Record("m1", replace(PLAN, mode=mode), founded=True, formatted=True)
    with pytest.raises(InterruptedError):
        asyncio.run(supervisor._run_nodes(Mock(), known))
    assert ("--sentinel-ports is ignored" in caplog.text) == (mode == "cluster")


def test_cluster_mode_is_not_named_to_earlier_releases(
    supervisor: Supervisor, tmp_path: Path
) -> None:
    answer = port._answer(b'{"ask": "report"}', supervisor._answer)
    for text in (answer, (tmp_path / "machine.json").read_bytes()):
        assert b"metaserver" in text
        assert b"mode" not in text
