from functools import partial

import pytest

from tests.node.relay.fronts import FRONT, answer, standalone


@pytest.fixture
def world():
    return standalone()


@pytest.fixture
def ask(world):
    """Sends commands on one connection to the node without a replica, and returns the replies."""
    return partial(answer, world, world.connect(FRONT))
