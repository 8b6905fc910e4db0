"""What a program may conclude when a proposal, or a wait for a change of the leader, ends."""

import asyncio

import pytest

from eraft import limits
from eraft.errors import NotApplied, OutcomeUnknown
from tests.cli.local import WAIT_S
from tests.host.members import GID, free_peers, member
from tests.net.serving import until

pytestmark = pytest.mark.slow


async def test_a_proposal_whose_outcome_is_unknown_is_not_sent_again(tmp_path, monkeypatch):
    peers, lost = free_peers(2), []
    one, two = (member(tmp_path, n, peers, balance_interval_s=3600.0) for n in peers)
    async with one, two:
        await asyncio.gather(one.ready(), two.ready())
        leader, follower = (one, two) if one.leader(GID) == one.address else (two, one)
        leader._server.node.forwarding._channel.send = lambda *answer: lost.append(answer)
        with monkeypatch.context() as patch, pytest.raises(OutcomeUnknown):
            patch.setattr(limits, "ANSWER_DEADLINE_S", 0.2)
            await follower.propose(GID, b"1", forward=True)
        await until(lambda: lost)
        assert await leader.propose(GID, b"0") == 1


async def test_a_request_that_pauses_before_a_retry_ends_with_the_node(tmp_path, monkeypatch):
    monkeypatch.setattr("eraft.host._RETRY_PAUSE_S", WAIT_S)
    async with member(tmp_path, 1, free_peers(2), retry_s=2 * WAIT_S) as host:
        request = asyncio.create_task(host.propose(GID, b"1", forward=True))
        await asyncio.sleep(0)
    assert request.done()  # or SyncHost would cancel it
    assert isinstance(request.exception(), NotApplied)


async def test_a_leader_that_is_elected_again_is_deposed_from_its_earlier_term(tmp_path):
    peers = free_peers(1)
    async with member(tmp_path, 1, peers) as host:
        term = await host.elected(GID)
    async with member(tmp_path, 1, peers) as host:
        assert await host.elected(GID) > term
        async with asyncio.timeout(0):  # only a wait can time out
            await host.deposed(GID, term)


async def test_an_elected_leader_takes_proposals_at_once(tmp_path):
    async with member(tmp_path, 1, free_peers(1)) as host:
        await host.elected(GID)
        assert await host.propose(GID, b"1") == 1
