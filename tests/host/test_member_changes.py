"""Listing, removing and replacing the members of a program's cluster."""

import asyncio
import subprocess
from contextlib import AsyncExitStack

import pytest

from eraft.diagnosis.faults import Code
from eraft.errors import ConfChangeRefused, MemberRemoved
from eraft.host import MemberStatus, SyncHost
from eraft.node.monitoring import health
from tests.cli.local import ERAFT, WAIT_S
from tests.host.members import GID, Total, free_peers, member
from tests.net.serving import until

pytestmark = [pytest.mark.slow, pytest.mark.ci]


async def started(stack, path, peers, *node_ids, **more):
    hosts = [member(path, n, peers, **more) for n in node_ids or peers]
    for host in hosts:
        await stack.enter_async_context(host)
    await asyncio.gather(*(it.ready() for it in hosts))
    return hosts


async def check_removed(host):
    node = host._server.node
    await until(lambda: health.faults(node))
    assert [it.code for it in health.faults(node)] == [Code.REMOVED]
    assert health.unready_reasons(node) == health.faults(node)
    for call in (host.propose(GID, b"1"), host.read(GID, Total.value), host.ready()):
        with pytest.raises(MemberRemoved, match=f"member {node.node_id} was removed"):
            await call


@pytest.mark.parametrize("is_own", [False, True], ids=["by another", "by itself"])
async def test_the_leader_is_removed_and_says_so(tmp_path, is_own):
    peers = free_peers(3)
    async with AsyncExitStack() as stack:
        hosts = await started(stack, tmp_path, peers)
        assert hosts[0].members() == [
            MemberStatus(n, at, True, True, False) for n, at in peers.items()
        ]
        node_id = hosts[0].leader(GID).node_id
        leader = hosts.pop(node_id - 1)
        await (leader if is_own else hosts[0]).remove_member(node_id)
        await check_removed(leader)
        await hosts[1].remove_member(node_id)  # a repeat only waits for its own table
        assert [it.node_id for it in hosts[1].members()] == sorted(peers.keys() - {node_id})
        assert [await it.propose(GID, b"1", forward=True) for it in hosts] == [1, 2]
        assert not health.faults(hosts[0]._server.node)


async def test_only_a_member_that_the_others_can_do_without_is_removed(tmp_path):
    peers = free_peers(3)
    async with AsyncExitStack() as stack:
        one, _, three = await started(stack, tmp_path, peers)
        await three.__aexit__()
        await until(lambda: not one.members()[2].is_connected)
        with pytest.raises(ConfChangeRefused, match="no majority: 1 of its 2 other members"):
            await one.remove_member(2)
        with pytest.raises(ConfChangeRefused, match="no member 9"):
            await one.remove_member(9)
        await one.remove_member(3)
        assert await one.propose(GID, b"1", forward=True) == 1
        await check_removed(await stack.enter_async_context(member(tmp_path, 3, peers)))


def test_a_synchronous_program_lists_members_and_cannot_remove_the_last(tmp_path):
    with SyncHost(member(tmp_path, 1, free_peers(1))) as host:
        host.ready(WAIT_S)
        assert [it.node_id for it in host.members()] == [1]
        with pytest.raises(ConfChangeRefused, match="no majority"):
            host.remove_member(1)


async def test_new_members_replace_the_lost_ones_after_a_recovery(tmp_path):
    addresses = free_peers(5)
    async with AsyncExitStack() as stack:
        one, *lost = await started(stack, tmp_path, {n: addresses[n] for n in (1, 2, 3)})
        assert await one.propose(GID, b"7", forward=True) == 7
        await asyncio.gather(*(it.__aexit__() for it in lost))
        await until(lambda: one.leader(GID) is None and one.leader(0) is None)
        command = [*ERAFT, "recover", "all", "--accept-data-loss", "--node", one.address.admin]
        await asyncio.to_thread(subprocess.run, command, check=True)
        for new, old in ((4, 2), (5, 3)):
            peers = {n: addresses[n] for n in (1, new)}
            (host,) = await started(stack, tmp_path, peers, new, replaces=old)
            assert await host.read(GID, Total.value) == 7
        assert [(it.node_id, it.is_voter) for it in host.members()] == [
            (1, True),
            (4, True),
            (5, True),
        ]
