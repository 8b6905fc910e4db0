"""The importer as a replica of real servers. Nothing replays its spool, as when eraft is down."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from eraft.tools.cluster_client import admin
from eraft.tools.importer.follow import acknowledgements
from eraft.tools.importer.follow.lineage import BacklogLost, OtherHistory
from eraft.tools.importer.follow.replica_link import ReplicaLink
from eraft.tools.importer.follow.spool import Spool
from eraft.tools.importer.source import Info, parse
from tests.cli.local import WAIT_S, wait_until
from tests.cluster.migration import SERVERS, call, client_of, outlive_backlog, source

pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif("7.0" not in SERVERS, reason="redis-server is not installed"),
]
WAIT_MS = int(WAIT_S * 500)


@pytest.fixture(params=SERVERS)
def version(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def redis(tmp_path: Path, version: str) -> Iterator[str]:
    with source(tmp_path / "redis", version=version) as where:
        yield where


@pytest.fixture
def spool(tmp_path: Path) -> Spool:
    return Spool(tmp_path / "spool")


def acknowledged(where: str, replicas: int, timeout_ms: int = WAIT_MS) -> int:
    """Write, and return the reply to WAIT."""
    with client_of(where) as client:
        client.rpush("jobs", "job")
        return client.wait(replicas, timeout_ms)


@contextmanager
def linked(where: str, spool: Spool, replicas: int = 1) -> Iterator[None]:
    with ReplicaLink(parse(f"redis://{where}"), spool):
        wait_until(lambda: spool.history, "the snapshot has come")
        assert acknowledged(where, replicas) == replicas
        yield


@contextmanager
def replica_of(where: str, directory: Path, version: str) -> Iterator[str]:
    with source(directory / "replica", "--replicaof", *where.split(":"), version=version) as it:
        wait_until(lambda: b"master_link_status:up" in call(it, "INFO"), "the replica is online")
        yield it


def resume(where: str, spool: Spool) -> None:
    """Raise what ends the link."""
    with ReplicaLink(parse(f"redis://{where}"), spool) as link:
        wait_until(link.check, "the link has ended")


def test_wait_is_answered_without_a_heartbeat_or_a_replay(redis, spool, monkeypatch) -> None:
    monkeypatch.setattr(acknowledgements, "HEARTBEAT_S", 100 * WAIT_S)
    with linked(redis, spool):
        assert [acknowledged(redis, 1) for _ in range(5)] == [1] * 5
        assert spool.read_at(spool.snapshot_offset, 2**20).count(b"RPUSH") == 6


def test_the_importer_does_not_stand_in_for_a_slow_replica(redis, spool, tmp_path, version) -> None:
    with replica_of(redis, tmp_path, version) as replica, linked(redis, spool, 2):
        pid = Info.read(call(replica, "INFO")).number("process_id")
        os.kill(pid, signal.SIGSTOP)
        try:
            assert acknowledged(redis, 1, 1200) == 0
        finally:
            os.kill(pid, signal.SIGCONT)
        assert acknowledged(redis, 2) == 2


def wait_for_heartbeats(where: str) -> None:
    """Wait until all replicas have told the source that they have its last write."""

    def have_told() -> bool:
        info = Info.read(call(where, "INFO"))
        offsets = [int(it["offset"]) for it in info.records("slave").values() if "offset" in it]
        return min(offsets) >= info.number("master_repl_offset") - 1

    wait_until(have_told, "the replicas have acknowledged")


def test_failover_turns_to_a_real_replica(redis, spool, tmp_path, version) -> None:
    with linked(redis, spool), replica_of(redis, tmp_path, version) as replica:
        assert acknowledged(redis, 2) == 2
        wait_for_heartbeats(redis)
        call(redis, "SET", "after the importer has seen the replica", 1)
        wait_for_heartbeats(redis)
        call(redis, "FAILOVER")
        wait_until(lambda: call(redis, "ROLE")[0] == b"slave", "it has chosen")
        assert b"%b:%d" % (*call(redis, "ROLE")[1:3],) == replica.encode()


def test_the_source_does_not_wait_for_the_importer_to_shut_down(redis, spool, tmp_path, version):
    call(redis, "CONFIG", "SET", "shutdown-timeout", int(10 * WAIT_S))
    with (
        replica_of(redis, tmp_path, version),
        linked(redis, spool, 2),
        admin.Connection(redis, answer_s=WAIT_S) as operator,
        pytest.raises(admin.Unreachable, match="closed"),
    ):
        operator.call("SHUTDOWN")


def test_two_importers_do_not_wait_for_each_other(redis, spool, tmp_path) -> None:
    with linked(redis, spool), linked(redis, Spool(tmp_path / "other"), 2):
        assert acknowledged(redis, 2) == 2


def test_a_master_that_has_freed_its_backlog_may_be_copied_anew(redis, spool) -> None:
    with linked(redis, spool):
        pass
    outlive_backlog(redis)
    with pytest.raises(BacklogLost):
        resume(redis, spool)


def test_a_new_master_that_has_all_writes_may_be_copied_anew(redis, spool, tmp_path, version):
    with replica_of(redis, tmp_path, version) as replica:
        with linked(redis, spool, 2):
            pass
        call(replica, "CONFIG", "SET", "repl-backlog-size", 1)
        for _ in range(20):
            call(redis, "SET", "filler", bytes(100_000))
        assert acknowledged(redis, 1) == 1
        call(replica, "REPLICAOF", "NO", "ONE")
        with pytest.raises(BacklogLost):
            resume(replica, spool)


def test_a_master_that_restarts_with_an_old_dump_is_another_history(spool, tmp_path, version):
    with source(tmp_path / "redis", version=version) as redis, linked(redis, spool):
        call(redis, "SAVE")
        assert acknowledged(redis, 1) == 1
    with source(tmp_path / "redis", version=version) as redis, pytest.raises(OtherHistory):
        resume(redis, spool)


def test_a_master_that_was_an_empty_one_s_replica_is_another_history(redis, spool, tmp_path):
    with linked(redis, spool):
        pass
    with source(tmp_path / "empty") as empty:
        call(redis, "REPLICAOF", *empty.split(":"))
        wait_until(lambda: b"master_link_status:up" in call(redis, "INFO"), "it has lost its keys")
        call(redis, "REPLICAOF", "NO", "ONE")
    call(redis, "SET", "beyond the spool's offset", bytes(spool.end))
    with pytest.raises(OtherHistory):
        resume(redis, spool)
