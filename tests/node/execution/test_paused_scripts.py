"""Read-only scripts pass a pause of writes in the same way in both modes."""

import pytest

from tests.sim.opening import opened

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("mode", ["cluster", "standalone"])]
SCRIPT = 'EVAL_RO "return 1" 1 k'


def test_a_read_behind_a_script_passes_too(mode) -> None:
    world = opened(mode=mode)
    client = world.connect(world.leader(1))
    client.ask("CLIENT PAUSE 60000 WRITE")
    client.send(SCRIPT.encode() + b"\r\n*2\r\n$3\r\nGET\r\n$1\r\nk\r\n")
    world.tick(3)
    assert client.received == b"+OK\r\n:1\r\n$-1\r\n"


def test_a_script_passes_many_paused_writes_of_others(mode) -> None:
    world = opened(mode=mode)
    writer, reader = (world.connect(world.leader(1)) for _ in range(2))
    writer.ask("CLIENT PAUSE 60000 WRITE", *300 * ["INCRBYFLOAT n 1"])
    reader.send(SCRIPT)
    world.tick(3)
    assert reader.received == b":1\r\n"
