"""Members that start from a list of peers: set-up, leadership, forwarding, and blocking calls."""

import asyncio
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack

import pytest

from eraft.errors import ConfigError, NotApplied, NotLeader
from eraft.host import SyncHost
from eraft.tools.certificates import ca
from tests.cli.local import ERAFT, WAIT_S
from tests.host.members import GID, Total, free_peers, member
from tests.net.serving import certificate_of

pytestmark = pytest.mark.slow


STEADY = {"balance_interval_s": 3600.0, "retry_s": WAIT_S}


async def first_elected(hosts):
    tasks = {asyncio.create_task(host.elected(GID)): host for host in hosts}
    done, others = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in others:
        task.cancel()
    task = done.pop()
    return tasks[task], task.result()


async def test_three_members_take_proposals_anywhere_and_pass_on_the_leadership(tmp_path):
    peers = free_peers(3)
    async with AsyncExitStack() as stack:
        hosts = [
            await stack.enter_async_context(member(tmp_path, n, peers, **STEADY)) for n in peers
        ]
        assert [await host.propose(GID, b"1", forward=True) for host in hosts] == [1, 2, 3]
        many = [host.propose(GID, b"1", forward=True) for host in hosts * 50]
        assert sorted(await asyncio.gather(*many)) == [*range(4, 154)]
        leader, term = await first_elected(hosts)
        others = [it for it in hosts if it is not leader]
        with pytest.raises(NotLeader):
            await others[0].propose(GID, b"1")
        deposed = asyncio.create_task(leader.deposed(GID, term))
        await leader.read(GID, Total.value)
        assert not deposed.done()
        await leader.__aexit__()
        await deposed
        assert (await first_elected(others))[1] > term
        assert [await host.propose(GID, b"1", forward=True) for host in others] == [154, 155]
        for call in (leader.elected(GID), leader.ready()):
            with pytest.raises(NotApplied, match="stopped"):
                await call


async def test_a_leader_that_loses_its_majority_is_deposed(tmp_path):
    peers = free_peers(2)
    async with member(tmp_path, 1, peers) as one, member(tmp_path, 2, peers) as two:
        leader, term = await first_elected([one, two])
        await (two if leader is one else one).__aexit__()
        await leader.deposed(GID, term)


async def test_members_speak_tls(tmp_path):
    peers = free_peers(2)
    ca.make(tmp_path, "eraft").issue("m1", ["127.0.0.1"], 30)
    tls = {**certificate_of(tmp_path), "tls_only": True, "machine": "m1", **STEADY}
    async with member(tmp_path, 1, peers, **tls) as one, member(tmp_path, 2, peers, **tls) as two:
        assert [await it.propose(GID, b"1", forward=True) for it in (one, two)] == [1, 2]


async def test_a_request_gives_up_and_says_what_the_cluster_waits_for(tmp_path):
    async with member(tmp_path, 1, free_peers(3), retry_s=0.1) as host:
        with pytest.raises(NotLeader, match="waits for a majority of the members"):
            await host.propose(GID, b"1", forward=True)


@pytest.mark.parametrize(
    ("node_id", "peers", "more", "why"),
    [
        (2, {1: "127.0.0.1:1"}, {}, "not among the peers"),
        (1, ["127.0.0.1:1"], {}, "must map node ids"),
        (1, {1: "nowhere"}, {}, "peer address of node 1"),
        (1, {1: "127.0.0.1:1", 2: "127.0.0.1:1"}, {}, "listed twice"),
        (1, {1: "127.0.0.1:1", 2: "127.0.0.1:2"}, {"replaces": 2}, "remove it from the peers"),
        (1, {1: "127.0.0.1:1"}, {"joins": True}, "needs the address of another"),
        (1, {1: "127.0.0.1:1"}, {"timeout": 3}, "no setting 'timeout'"),
        (1, {1: "127.0.0.1:1"}, {"admin": 7101}, "admin must be a text"),
        (1, {1: "127.0.0.1:1"}, {"groups": 0}, "groups must be"),
        (1, {1: "127.0.0.1:1"}, {"peer": "0.0.0.0:1"}, "nothing there is encrypted"),
    ],
)
def test_wrong_arguments_are_refused_before_anything_is_made(tmp_path, node_id, peers, more, why):
    with pytest.raises(ConfigError, match=why):
        member(tmp_path, node_id, peers, **more)
    assert not [*tmp_path.iterdir()]


def test_a_synchronous_program_calls_from_many_threads_and_restarts(tmp_path):
    peers = free_peers(1)
    for before in (0, 40):
        with SyncHost(member(tmp_path, 1, peers, **STEADY)) as host, ThreadPoolExecutor(8) as pool:
            host.ready(WAIT_S)
            assert host.leader(GID) == host.address
            assert host.read(GID, Total.value) == before
            replies = pool.map(lambda _: host.propose(GID, b"1"), range(40))
            assert sorted(replies) == [*range(before + 1, before + 41)]
            with pytest.raises(TimeoutError):
                host.deposed(GID, host.elected(GID), timeout_s=0.01)
            with pytest.raises(RuntimeError, match="would never return"):
                host.read(GID, lambda *_: host.leader(GID))
        with pytest.raises(NotApplied, match="stopped"):
            host.propose(GID, b"1")
    with pytest.raises(ConfigError, match="belongs to node 1 of cluster 'eraft'"):
        SyncHost(member(tmp_path, 1, peers, cluster_id="other")).__enter__()


def test_commands_for_redis_keys_are_refused_at_once(tmp_path):
    with SyncHost(member(tmp_path, 1, free_peers(1))) as host:
        host.ready(WAIT_S)
        for words in (["backup", "create"], ["backup", "restore"], ["export"]):
            command = [*ERAFT, *words, str(tmp_path / "copy"), "--node", host.address.admin]
            result = subprocess.run(command, capture_output=True, text=True, check=False)
            assert result.returncode == 1
            assert "runs a program's own state machine" in result.stderr
    assert not (tmp_path / "copy").exists()
