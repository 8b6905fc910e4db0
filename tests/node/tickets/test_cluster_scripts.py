"""The tickets of scripts in cluster mode, where the front is the leader."""

from functools import partial

import pytest

from eraft import limits
from eraft.node.clients.connection import PendingScript
from tests.node.relay.fronts import answer, replies
from tests.node.tickets.schedulers import (
    ALL,
    FILL,
    READ,
    REST,
    A,
    script,
    set_redeliver,
)
from tests.node.tickets.workers import counts, pass_time, until_returned
from tests.sim import opening
from tests.sim.conditions import Conditions

pytestmark = pytest.mark.slow


@pytest.fixture
def world():
    return opening.opened()


@pytest.fixture
def ask(world):
    return partial(ask_leader, world)


def ask_leader(world, *commands):
    return answer(world, world.connect(world.leader(1)), *commands)


def test_a_job_returns_if_its_leader_restarts_within_the_grace(world, ask):
    set_redeliver(world, ask, "all")
    leader = world.leader(1)
    assert ask(FILL, script()).endswith(A)
    world.crash(leader)
    world.start(leader)
    world.until(lambda: world.ready(1))
    until_returned(world)
    assert ask(READ) == ALL


def test_a_pipeline_is_answered_and_confirmed(world, ask):
    set_redeliver(world, ask, "all")
    assert ask(FILL, script(), script(), script()) == replies(3, b"a", b"b", None)
    until_returned(world)
    assert ask("ZCARD z") == replies(1)


def test_a_reply_behind_an_unanswered_one_is_not_confirmed(world, ask):
    set_redeliver(world, ask, "all")
    ask(FILL, script(b"return 1"))
    client = world.connect(world.leader(1))
    earlier = client.client.open_reply(world.nodes[client.node_id].turn.now_s, PendingScript)
    client.ask(script())
    client.client.replies.confirm()
    pass_time(world, 2 * limits.TICKET_GRACE_S)
    assert (client.received, counts(world)) == (b"", (0, 1))
    with world.acting(client.node_id):
        earlier.fill(b":1\r\n")
    until_returned(world)
    assert (client.received, ask(READ)) == (b":1\r\n" + A, REST)


def test_a_patient_client_is_redirected_if_its_pop_was_overwritten():
    world = opening.reopened(1, 3, 2, Conditions(patience_s=limits.EVICT_FILLED_S))
    ask = partial(ask_leader, world)
    set_redeliver(world, ask, "all")
    ask(FILL, script(b"return 1"))
    leader = world.leader(1)
    client = world.connect(leader)
    world.isolate(leader)
    client.ask(script())
    world.until(lambda: world.leader(1) not in (0, leader))
    world.heal()
    assert answer(world, client).startswith(b"-MOVED")
    assert ask(READ) == ALL


def test_a_leader_that_stops_gives_out_no_further_pop(world, ask):
    set_redeliver(world, ask, "all")
    ask(FILL, script(b"return 1"))
    client = world.connect(world.leader(1))
    world.nodes[client.node_id].availability.stopping = True  # and no other node takes over
    client.send(script())
    world.until(lambda: client.closed or client.received)
    until_returned(world)
    assert (client.received, ask(READ)) == (b"", ALL)
