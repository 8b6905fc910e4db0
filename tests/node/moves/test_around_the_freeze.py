"""Requests that arrive just before or after a move freezes their bucket."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from unittest.mock import patch

import pytest

from eraft._impl import hashing
from eraft.metaserver.operations import Cancel, Move
from eraft.node.moves.move_target import Importer
from eraft.shardkv.ownership import State
from tests.sim.conditions import Conditions
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


BUCKET = hashing.bucket_of(b"k")
RANGES = ((BUCKET, BUCKET),)


def silent_target() -> AbstractContextManager[object]:
    """Return a context in which the target neither activates a move nor gives it up."""
    return patch.object(Importer, "advance")


class Moving:
    """One node, on which the bucket of the key `k` begins to move to the other group."""

    def __init__(self) -> None:
        self.world = world = opened(2, nodes=1, conditions=Conditions(disk_us=(300, 300)))
        self.client = world.connect(1)
        self.source = world.table.owner(BUCKET)
        self.proposed: list[bytes] = []
        world.on_proposal = lambda _, payload: self.proposed.append(payload)
        with world.acting(1) as node:
            node.meta.request(Move(3 - self.source, RANGES), lambda answer: None)

    def until_freeze_is_proposed(self, meanwhile: Callable[[], None] = lambda: None) -> None:
        while not any(b"_FREEZE" in payload for payload in self.proposed):
            meanwhile()
            self.world.run_for(100)


def test_tokens_that_are_used_until_the_freeze_move_too() -> None:
    moving = Moving()
    requests: list[str] = []

    def increment() -> None:
        if moving.world.table.moves:
            requests.append(f"ERAFT.ONCE k token-number-{len(requests)} INCR k")
            moving.client.send(requests[-1])

    moving.until_freeze_is_proposed(increment)
    moving.world.until(lambda: not moving.world.table.moves)
    replies = b"".join(b":%d\r\n" % (number + 1) for number in range(len(requests)))
    moving.client.send(*requests)
    moving.world.until(lambda: moving.client.received == replies * 2)


def test_a_script_that_waits_behind_the_freeze_runs_in_the_new_group() -> None:
    """The script only reads, so there is no write that the old group could reject."""
    moving = Moving()
    moving.until_freeze_is_proposed()
    moving.client.send(encoded(b"EVAL", b"return redis.call('exists', KEYS[1])", b"1", b"k"))
    with silent_target():
        moving.world.tick(2)
        assert not moving.client.received
    moving.world.until(lambda: moving.client.received == b":0\r\n")


def test_a_cancelled_move_stays_frozen_until_its_target_gives_up() -> None:
    """A target that says nothing may serve the bucket already."""
    moving = Moving()
    world = moving.world
    ownership = world.nodes[1].replicas[moving.source].state_machine.ownership
    moving.until_freeze_is_proposed()
    with silent_target():
        with world.acting(1) as node:
            node.meta.request(Cancel(RANGES), lambda answer: None)
        world.until(lambda: all(move.cancelling for move in world.table.moves))
        world.tick(2)
        assert ownership.states[BUCKET] == State.FROZEN
    world.until(lambda: ownership.states[BUCKET] == State.OWNED)
