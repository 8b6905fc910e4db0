"""The prefetch for a request on a write set skips no check, and is little work."""

from collections import Counter

import pytest

from eraft._impl import frames
from eraft.node.execution import reading
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import WRITES, Answer
from eraft.shardkv import keys_read
from tests.node.relay.fronts import deliver, intercept
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    "command", [(b"EVAL",), (b"EVAL", b"return 1", b"5"), (b"_EXEC",), (b"_EXEC", b"", b"", b"x")]
)
def test_a_malformed_request_is_refused_while_reads_are_slow(command) -> None:
    world = opened(mode="standalone")
    leader = world.leader(1)
    world.nodes[leader].store.read_times.slow = True
    answers = intercept(world, leader, frames.RELAYED)
    commands = encoded(b"_AS", b"default", b"", encoded(*command))
    body = relay_frames.encode_request((WRITES, 0, 1, 1, 1), 0, commands, [])
    deliver(world, leader % 3 + 1, frames.RELAY, leader, body)
    assert [relay_frames.decode_answer(it)[1] for _, it in answers] in (
        [Answer.REFUSED],
        [Answer.UNLOGGED],
    )


def test_only_the_beginning_of_a_batch_is_searched_for_keys(monkeypatch) -> None:
    world, seen, original = opened(mode="standalone"), [], keys_read.keys_read
    clients = [world.connect(world.leader(1)) for _ in range(40)]
    batches, row_keys = [0], reading.row_keys
    monkeypatch.setattr(
        reading, "row_keys", lambda *it: batches.append(len(batches)) or row_keys(*it)
    )
    monkeypatch.setattr(
        keys_read, "keys_read", lambda *it: seen.append(batches[-1]) or original(*it)
    )
    for client in clients:
        client.ask("MULTI", 500 * encoded(b"GET", b"k"), 'EVAL "return 1" 0')
        client.received = b""
    world.nodes[world.leader(1)].store.read_times.slow = True
    for client in clients:
        client.send("EXEC")
    world.until(lambda: all(it.received for it in clients))
    assert 500 <= max(Counter(seen).values()) <= 8 * 500
