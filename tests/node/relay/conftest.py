from functools import partial

import pytest

from tests.node.relay.fronts import FRONT, answer, standalone
from tests.shardkv.commands.redis_server import SERVER, redis_server


@pytest.fixture
def world():
    return standalone()


@pytest.fixture
def ask(world):
    """Sends commands on one connection to the node without a replica, and returns the replies."""
    return partial(answer, world, world.connect(FRONT))


@pytest.fixture(scope="module")
def standalone_redis(tmp_path_factory):
    if SERVER is None:
        pytest.skip("redis-server is not installed")
    with redis_server(tmp_path_factory.mktemp("redis"), cluster=False) as connection:
        yield connection
