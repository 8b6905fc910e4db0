"""Members that start on an emptied directory, or on one that was made with other arguments."""

import asyncio
import shutil

import pytest

from eraft.errors import ConfigError
from tests.cli.local import WAIT_S
from tests.host.members import free_peers, member


async def test_an_emptied_member_stops_and_names_the_remedy(tmp_path, caplog):
    peers = free_peers(2)
    async with asyncio.timeout(WAIT_S), member(tmp_path, 1, peers) as one:
        async with member(tmp_path, 2, peers) as two:
            await two.ready()
        shutil.rmtree(tmp_path / "n2")
        async with member(tmp_path, 2, peers) as two:
            assert await two.stopped(signals=False) == 1
        assert "a new id, an empty directory and replaces=2" in caplog.text
        await one.__aexit__()
        assert await one.stopped(signals=False) == 0


@pytest.mark.parametrize("more", [{"replaces": 2}, {"joins": True}])
async def test_a_founder_cannot_become_a_later_member(tmp_path, more):
    peers = {n: at for n, at in free_peers(4).items() if n != 2}
    async with member(tmp_path, 4, peers):
        pass
    with pytest.raises(ConfigError, match="a new id and an empty directory"):
        await member(tmp_path, 4, peers, **more).__aenter__()
