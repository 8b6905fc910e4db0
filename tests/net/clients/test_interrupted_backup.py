"""A backup whose admin connection is cut, or whose copy has to give way."""

import asyncio
from pathlib import Path

import pytest

from eraft.tools.backup import group_copies
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.terminal.progress_bar import ProgressBar
from tests.net.serving import Stream, serving_tls

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("cause", ["connection", "full disk"])
async def test_a_copy_that_breaks_off_begins_again(capsys, tmp_path: Path, cause: str) -> None:
    async def break_off() -> None:
        if cause == "full disk":
            server.node.pins.on_measured(0)
            return
        for operator in list(server.shell.traffic.operators):
            operator.abort()

    class Cutting(ProgressBar):
        def add(self, size_bytes: int) -> None:
            if size_bytes and not self.done_bytes:
                asyncio.run_coroutine_threadsafe(break_off(), loop).result()
            super().add(size_bytes)

    loop = asyncio.get_running_loop()
    async with serving_tls(tmp_path) as server:
        stream = await Stream.to(server.options.client)
        await stream.ask("SET", "k", "v")
        stream.writer.close()
        nodes = Nodes({1: server.options.admin})
        [part] = await asyncio.to_thread(group_copies.copy_all, nodes, tmp_path, Cutting("backup"))
    assert "restarting the copy of group 1" in capsys.readouterr().err
    assert (part.keys, part.size_bytes) == (1, (tmp_path / "group-1.resp").stat().st_size)
