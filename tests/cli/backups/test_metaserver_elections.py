"""Backups, exports and restores while the metaserver has no leader."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
import uvloop

from eraft.cli import admin
from eraft.cli.backups import backup_command, group_copies, restoring, transfer
from eraft.cli.backups.meter import Meter
from eraft.cli.nodes import Nodes
from tests.net.serving import serving_tls

HOLD = ("META", "HOLD", group_copies.HOLD_S)
RELEASE = ("META", "HOLD", 0)
USERS = ("META", "USERS")


@pytest.mark.slow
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
        _, accounts = backup_command._copy(
            nodes, 0, lambda: group_copies.copy_all(nodes, tmp_path, Meter("")), with_users=True
        )
        assert accounts is not None
        assert not nodes.ask("META", "QUERY").get("held_until_ms")

        refused[:] = [USERS]
        assert transfer._libraries(nodes) == []

        refused[:] = [USERS]
        restoring.restore(nodes, [], lambda: None)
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
        assert capsys.readouterr().err.count("may stay held for up to 60 s") == 2

    async def serve() -> None:
        async with serving_tls(tmp_path) as server:
            await asyncio.to_thread(check, Electing({1: server.options.admin}))

    uvloop.run(serve())
