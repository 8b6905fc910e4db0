"""Members that start on an emptied directory, with other arguments, or in a program with a bug."""

import asyncio
import shutil

import pytest

from eraft.errors import ConfigError, NotApplied, NotLeader
from eraft.storage import directory
from tests.cli.local import SEGMENT_SIZE_BYTES, WAIT_S
from tests.host.members import GID, Total, free_peers, member
from tests.net.serving import until

pytestmark = pytest.mark.slow


async def test_an_emptied_member_stops_and_names_the_remedy(tmp_path, caplog):
    peers = free_peers(2)
    async with asyncio.timeout(WAIT_S), member(tmp_path, 1, peers) as one:
        async with member(tmp_path, 2, peers) as two:
            await two.ready()
        shutil.rmtree(tmp_path / "n2")
        async with member(tmp_path, 2, peers) as two:
            assert await two.stopped(signals=False) == 1
            with pytest.raises(NotApplied, match="has stopped: node 1 knows node 2 with another"):
                await two.ready()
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


async def test_a_member_with_other_peers_says_so_in_its_errors(tmp_path):
    one, two, typo = free_peers(3).values()
    right = member(tmp_path, 1, {1: one, 2: two}, retry_s=0)
    async with right, member(tmp_path, 2, {1: one, 2: two, 3: typo}):
        await until(lambda: "other `peers`" in right._obstacle)
        with pytest.raises(NotLeader, match="node 2, which was first started with other `peers`"):
            await right.propose(GID, b"1", forward=True)


@pytest.mark.parametrize(
    "write",
    [
        lambda rows: rows.put(b"total", b"7"),
        lambda rows: rows.delete(b"total"),
        lambda rows: rows.delete_range(b"a", b"z"),
        lambda rows: rows.set_meta(b"name", b"7"),
    ],
)
async def test_a_read_cannot_change_the_rows(tmp_path, write):
    async with member(tmp_path, 1, free_peers(1)) as host:
        await host.elected(GID)
        await host.propose(GID, b"1")
        with pytest.raises(RuntimeError, match="only `apply` may change the rows"):
            await host.read(GID, lambda _, rows: write(rows))
        assert await host.propose(GID, b"1") == 2


async def test_calls_with_wrong_types_or_from_another_loop_are_refused_before_any_effect(tmp_path):
    async with member(tmp_path, 1, free_peers(1)) as host:
        await host.elected(GID)
        for payload in ("1", {}, [49], 1):
            with pytest.raises(TypeError, match="a payload must be bytes"):
                await host.propose(GID, payload)
        with pytest.raises(TypeError, match="a key must be bytes, not str: 'total'"):
            await host.read(GID, lambda _, rows: rows.get("total"))
        with pytest.raises(RuntimeError, match="use SyncHost"):
            await asyncio.to_thread(asyncio.run, host.propose(GID, b"1"))
        assert await host.propose(GID, bytearray(b"1")) == 1


def test_a_wrong_state_machine_or_id_is_refused_before_the_start(tmp_path):
    class Waiting(Total):
        async def apply(self, *_):
            pass

    with pytest.raises(TypeError, match="must not be async"):
        member(tmp_path, 1, free_peers(1), Waiting)
    with pytest.raises(TypeError, match="give the class"):
        member(tmp_path, 1, free_peers(1), Total(GID, None))
    with pytest.raises(ConfigError, match="numbers from 1 on"):
        member(tmp_path, 0, {0: "127.0.0.1:7001"})


def test_of_two_processes_that_format_a_directory_the_second_is_refused(tmp_path, monkeypatch):
    fill, arguments = directory._fill, (str(tmp_path), "eraft", 1, free_peers(1))

    def fill_beside_another(*given):
        monkeypatch.undo()
        with pytest.raises(ConfigError, match="in use by another process"):
            directory.format_directory(*arguments, segment_size_bytes=SEGMENT_SIZE_BYTES)
        fill(*given)

    monkeypatch.setattr(directory, "_fill", fill_beside_another)
    identity = directory.format_directory(*arguments, segment_size_bytes=SEGMENT_SIZE_BYTES)
    with directory.open_directory(str(tmp_path)) as opened:
        assert opened.identity == identity
