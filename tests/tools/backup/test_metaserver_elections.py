"""Backups, exports and restores while the metaserver has no leader."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
import uvloop

from eraft.metaserver.users import Accounts
from eraft.node.table.meta_client import NO_METASERVER
from eraft.tools.backup import creation, export, group_copies, restoring
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.terminal.progress_bar import ProgressBar
from tests.net.serving import serving_tls

pytestmark = pytest.mark.slow


HOLD = ("META", "HOLD", group_copies.HOLD_S)
RELEASE = ("META", "HOLD", 0)
USERS = ("META", "USERS")


def test_if_the_metaserver_stays_silent_the_missing_nodes_are_named(answering, monkeypatch) -> None:
    report = {
        "groups": [{"gid": 0, "leader": None, "hidden_leader": None}],
        "nodes": [{"node_id": 1}, {"node_id": 2, "error": "h:2: refused"}],
    }
    monkeypatch.setattr(group_copies.status_report, "gather", lambda addresses: report)
    monkeypatch.setattr(group_copies, "LEADER_S", 0)
    nodes = Nodes({1: answering(f"-ERR {NO_METASERVER}\r\n".encode())})
    with pytest.raises(admin.Unanswered, match=r"no leader, and these nodes do not answer: 2$"):
        group_copies.ask_metaserver(nodes, "USERS")


def test_a_silent_metaserver_spoils_no_copy(answering, monkeypatch, capsys, tmp_path: Path) -> None:
    silent = answering(b"-ERR the metaserver did not answer in time\r\n")
    refused: list[object] = []

    class Electing(Nodes):
        def ask(self, *words: str | int) -> Any:
            if words not in refused:
                return super().ask(*words)
            refused.remove(words)
            return admin.ask(silent, *words)

    def check(nodes: Nodes) -> None:
        refused[:] = HOLD, RELEASE, USERS
        _, accounts = creation.copy_cluster(
            nodes,
            0,
            lambda: group_copies.copy_all(nodes, tmp_path, ProgressBar("")),
            with_users=True,
        )
        assert accounts is not None
        assert not nodes.ask("META", "QUERY").get("held_until_ms")

        refused[:] = [USERS]
        assert export.libraries_of(nodes) == []

        refused[:] = [USERS]
        restoring.restore(nodes, restoring.whole(nodes), [], lambda: None)
        assert not refused
        assert "warning" not in capsys.readouterr().err

        refused[:] = RELEASE, RELEASE
        with pytest.raises(KeyboardInterrupt), group_copies.moves_held(nodes):
            raise KeyboardInterrupt
        assert refused == [RELEASE]  # Ctrl-C waits for no election

        monkeypatch.setattr(group_copies, "LEADER_S", 0)
        with group_copies.moves_held(nodes):
            pass
        assert nodes.ask("META", "QUERY")["held_until_ms"]  # left to expire
        assert capsys.readouterr().err.count("may stay paused for up to 60 s") == 2

    async def serve() -> None:
        async with serving_tls(tmp_path) as server:
            await asyncio.to_thread(check, Electing({1: server.options.admin}))

    uvloop.run(serve())


@pytest.mark.parametrize("takes_effect", [False, True])
def test_a_restore_repeats_each_change_of_users(answering, monkeypatch, tmp_path, takes_effect):
    silent = answering(f"-ERR {NO_METASERVER}\r\n".encode())
    call, seen = admin.Connection.call, set()

    def silent_once(connection: admin.Connection, *words: str) -> admin.Reply:
        if words in seen or {"SETUSER", "RESERVE", "DELUSER"}.isdisjoint(words):
            return call(connection, *words)
        seen.add(words)
        if takes_effect:
            call(connection, *words)
        return admin.ask(silent, *words)

    def check(nodes: Nodes) -> None:
        accounts = Accounts().with_user("shop", ["on"])
        restoring.restore(nodes, restoring.whole(nodes), [], lambda: accounts)
        found = group_copies.copy_accounts(nodes)
        assert (found.only, found.users) == ("", accounts.users)

    async def serve() -> None:
        async with serving_tls(tmp_path) as server:
            monkeypatch.setattr(admin.Connection, "call", silent_once)
            await asyncio.to_thread(check, Nodes({1: server.options.admin}))

    uvloop.run(serve())
