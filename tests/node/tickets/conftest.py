from functools import partial

import pytest

from tests.node.relay.fronts import answer
from tests.node.tickets.workers import PRODUCER, standalone


@pytest.fixture
def world():
    return standalone()


@pytest.fixture
def ask(world):
    """Sends commands on one connection to a node that no test harms, and returns the replies."""
    return partial(answer, world, world.connect(PRODUCER))
