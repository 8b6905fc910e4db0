from functools import partial

import pytest

from eraft import features
from tests.node.relay.fronts import answer
from tests.node.tickets.workers import PRODUCER, standalone


@pytest.fixture
def world():
    """A cluster whose groups do not see the notes of Celery yet."""
    return standalone(protocol=features.COUNTED_RETURNS - 1)


@pytest.fixture
def ask(world):
    """Sends commands on one connection to a node that no test harms, and returns the replies."""
    return partial(answer, world, world.connect(PRODUCER))
