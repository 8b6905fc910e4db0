"""Fixtures that run a test in three places. `places.py` lists the intended differences."""

import pytest

from tests.node.execution.places import PLACES, Place
from tests.sim.conversation import Conversation
from tests.sim.world import World


@pytest.fixture(params=PLACES)
def place(request: pytest.FixtureRequest) -> Place:
    return Place(request)


@pytest.fixture
def world(place: Place) -> World:
    return place.world


@pytest.fixture
def client(place: Place) -> Conversation:
    return place.connect()
