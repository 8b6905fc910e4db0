"""A write that older programs do not know waits for the end of the upgrade."""

import pytest

from eraft import limits
from eraft.shardkv.command_table.fast_commands import fast_path_commands
from eraft.shardkv.command_table.inspection import inspectors
from eraft.shardkv.command_table.specs import COMMANDS
from eraft.shardkv.permissions import table_of
from tests.sim import world as simulated
from tests.sim.opening import opened

NOT_YET = b" needs the upgrade of the cluster to be finished: `eraft upgrade finish`\r\n"


@pytest.mark.slow
def test_setbit_is_refused_until_the_cluster_uses_version_2(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with monkeypatch.context() as older:
        older.setattr(simulated, "PROTOCOL", 1)
        world = opened()
    client = world.connect(world.leader(1))
    unknown = b"-ERR 'setbit'" + NOT_YET
    assert client.ask("SETBIT k 7 1", "GETBIT k 7") == unknown + b":0\r\n"
    for node_id in world.ids:
        world.stop(node_id)
        world.start(node_id)
        world.until(lambda: world.ready(0) and world.ready(1))
    world.until(lambda: world.meta(1, "UPGRADE", "2").startswith(b"$"))
    world.until(lambda: all(node.table.protocol == 2 for node in world.nodes.values()))
    client = world.connect(world.leader(1))
    assert client.ask("SETBIT k 7 1", "GETBIT k 7") == b":0\r\n:1\r\n"


def test_transactions_and_scripts_wait_for_version_2(monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as older:
        older.setattr(simulated, "PROTOCOL", 1)
        world = opened()
        client = world.connect(world.leader(1))
        replies = client.ask("MULTI", "SET k 1", "GET k", "EXEC", "GET k")
        assert replies.startswith(b"+OK\r\n+QUEUED\r\n+QUEUED\r\n-EXECABORT Transaction discarded")
        assert replies.endswith(b"upgrade of the cluster is finished\r\n$-1\r\n")
        for command in ("EVAL 'return 1' 0", "ERAFT.ONCE k t INCR k", "FUNCTION LIST"):
            assert client.ask(command).endswith(NOT_YET)


@pytest.mark.slow
def test_a_newer_write_takes_the_fast_path_once_the_upgrade_is_finished(
    monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    monkeypatch.setattr(COMMANDS[b"SETNX"], "protocol", 2)
    for cached in (fast_path_commands, inspectors, table_of):
        cached.cache_clear()
        request.addfinalizer(cached.cache_clear)
    with monkeypatch.context() as older:
        older.setattr(simulated, "PROTOCOL", 1)
        world = opened()
    for node_id in world.ids:
        world.stop(node_id)
        world.start(node_id)
        world.until(lambda: world.ready(0) and world.ready(1))
    client = world.connect(world.leader(1))
    assert client.ask("SETNX k v").endswith(NOT_YET)
    world.until(lambda: world.meta(1, "UPGRADE", "2").startswith(b"$"))
    world.until(lambda: all(node.table.protocol == 2 for node in world.nodes.values()))
    assert client.ask("SETNX k v") == b":1\r\n"
    assert client.client.parser.last_fast_command == b"SETNX"
    for node_id in world.ids:
        world.stop(node_id)
        world.start(node_id)
        world.until(lambda: world.ready(0) and world.ready(1))
    client = world.connect(world.leader(1))
    assert client.ask("SETNX k v") == b":0\r\n"
    assert client.client.parser.last_fast_command == b"SETNX", "also after a restart"


def test_a_transaction_of_several_turns_waits_for_version_3(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """An older replica would execute it in one turn."""
    monkeypatch.setattr(simulated, "PROTOCOL", 2)
    monkeypatch.setattr(limits, "TRANSACTION_WORK_BYTES", limits.MIB)
    client = opened(nodes=1).connect(1)
    client.ask("SETRANGE k 299999 x")
    assert b"copies too much" in client.ask("MULTI", *["APPEND k x"] * 8, "EXEC")
    assert client.ask("STRLEN k") == b":300000\r\n"
