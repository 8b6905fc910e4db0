"""Commands on all keys leave out a key that has expired, also before any entry says so."""

import pytest

from eraft.databases import MODES
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


NO_KEYS = b"*0\r\n"


@pytest.fixture(params=MODES)
def world(request):
    world = opened(mode=request.param)
    world.tick(4)
    return world


@pytest.fixture
def client(world):
    client = world.connect(world.leader(1))
    assert client.ask("SET expired v PX 1") == b"+OK\r\n"
    world.run_for(5000)
    return client


@pytest.mark.parametrize(
    ("command", "reply"),
    [("KEYS *", NO_KEYS), ("SCAN 0", b"*2\r\n$1\r\n0\r\n" + NO_KEYS), ("RANDOMKEY", b"$-1\r\n")],
)
def test_the_key_is_left_out(client, command, reply):
    assert client.ask(command) == reply


def test_a_later_write_does_not_overtake_the_scan(client):
    assert client.ask(b"KEYS *\r\nSET later v\r\n") == NO_KEYS + b"+OK\r\n"
