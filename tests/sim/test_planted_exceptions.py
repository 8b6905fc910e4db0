"""An exception in the function of each command, before and after its first change."""

import re
from collections.abc import Iterator
from itertools import cycle, product

import pytest

from eraft.databases import MODES
from eraft.shardkv import internal_errors
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.types.keyspace import View
from tests.fuzz.odd_commands import specs
from tests.sim import planted_exceptions as planted
from tests.sim.conversation import Conversation
from tests.sim.internal_errors import answered
from tests.sim.planted_exceptions import COUNTER

pytestmark = pytest.mark.slow

ERROR = b"-BUG internal error\r\n"
ABORTED = b"-REFUSED internal error; nothing was executed\r\n"
WAYS = list(product(MODES, planted.requests([b"PING"])))


@pytest.fixture(autouse=True)
def _without_compiled_handlers() -> Iterator[None]:
    with planted.without_compiled_handlers():
        yield


def count(client: Conversation) -> int:
    return int(client.ask(b"INCRBY %b 0\r\n" % COUNTER)[1:])


@pytest.mark.system
@pytest.mark.parametrize("mode", MODES)
def test_before_the_first_change_it_is_a_reply_and_the_replicas_stay_equal(mode: str) -> None:
    world = planted.cluster(mode)
    front = world.leader(1) if mode == "cluster" else world.others(world.leader(1))[0]
    client = world.connect(front)
    for spec in specs(Kind.READ, Kind.WRITE):
        requests = planted.requests(planted.example(spec))
        with answered(), planted.before_change(spec) as calls:
            failed = {way for way in requests if fails(client, way, requests[way])}
            planted.assert_equal_replicas(world)
        # Compiled code drops an attempt that raises, and Python repeats it: that counts once.
        attempts = "".join("p" if isinstance(view, View) else "c" for view in calls)
        assert re.fullmatch("(c?p)*", attempts), spec.name
        assert internal_errors.counts.total() == attempts.count("p")
        if spec.kind is Kind.WRITE:
            assert failed == requests.keys(), spec.name
        else:  # compiled code answers some reads outside the log
            assert failed >= ({"alone"} if spec.name == b"WATCH" else {"transaction", "script"})


def fails(client: Conversation, way: str, request: bytes) -> bool:
    """Return whether a request gets the error. Unless that ends all of it, the rest is executed."""
    before = count(client)
    reply = client.ask(request)
    client.ask("UNWATCH")
    is_aborted = reply.endswith(ABORTED)
    if not is_aborted and ERROR not in reply:
        return False
    assert is_aborted or way != "script"
    has_neighbours = way in ("pipeline", "transaction") and not is_aborted
    assert count(client) == before + 2 * has_neighbours, repr(request)
    return True


@pytest.mark.parametrize(
    ("spec", "mode", "way"),
    [
        pytest.param(spec, mode, way, id=f"{spec.name.decode()}-{mode}-{way}")
        for spec, (mode, way) in zip(specs(Kind.WRITE), cycle(WAYS), strict=False)
    ],
)
def test_after_the_first_change_the_command_that_the_log_names_can_be_skipped(
    spec: CommandSpec, mode: str, way: str, caplog: pytest.LogCaptureFixture
) -> None:
    world = planted.cluster(mode)
    with answered(), planted.after_change(spec):
        request = planted.requests(planted.example(spec))[way]
        client = world.connect(world.leader(1))
        world.later(0, client.node_id, client.send, request)
        planted.run_until_stuck(world)
        (position,) = set(re.findall(r"--data-dir DIR (\d+:\d+:\d+)", caplog.text))
        planted.restart(world, position)
        planted.assert_equal_replicas(world)
    client = world.connect(world.leader(1))
    assert client.ask("EXISTS {k}torn") == b":0\r\n"
    assert count(client) in {"alone": [0], "token": [0], "pipeline": [1, 2]}.get(way, [2])
