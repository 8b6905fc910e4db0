"""The index of tickets does the same with its C types as without."""

import random
from types import SimpleNamespace
from typing import NamedTuple

import pytest

from eraft.shardkv.tickets.records import Records
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from tests.hot.twin import Twin

pytestmark = pytest.mark.slow


KEYS = [b"a", b"b", b"c"]


class Condition(NamedTuple):
    can_end: bool


def run(twin, seed):
    """Yield all that can be seen, after each random step."""
    rng, rows = random.Random(seed), ReplicaRows(MemoryStore(), 1)
    rows.key_index = SimpleNamespace(lacks=lambda key: key == b"c" and rng.random() < 0.5)
    index = twin.TicketIndex(rows, b"prefix", print, Records(rows).put_row)
    for _ in range(600):
        tickets = [it for bucket in index.buckets() for it in index.of_bucket(bucket)]
        step, ticket = rng.randrange(8), rng.choice(tickets) if tickets else None
        if step < 3 or ticket is None:
            conditions = tuple((it, Condition(rng.random() < 0.3)) for it in rng.sample(KEYS, 2))
            call = twin.Call(
                rng.randbytes(3), b"", [], None, conditions, (), 2, rng.random() < 0.3, b"", b""
            )
            if made := index.issue(rng.choice((1, 16383)), 2**63 + 1, rng.randrange(60), call):
                index.wait(made)
        elif step == 3:
            rows.signalled[rng.choice(KEYS)] = None
            for served in twin.ready(rows, lambda *_: rng.random() < 0.8, ()):
                index.leave_lines(served)
                served.expiry_ms = rng.randrange(2**63)
                index.settle(served, twin.State.FILLED, rng.randbytes(4))
                rows.signalled[rng.choice(KEYS)] = None
                yield served.serial, index.reply(served)
        elif step == 4 and ticket.state != twin.State.WAITING:
            index.restate(ticket, twin.State.FLUSHED)
        elif step == 5:
            kept = index.of_bucket(ticket.bucket)
            for it in kept:
                index.forget(it)
            index.restore(ticket.bucket, kept[::-1])
        else:
            index.delete(ticket)
        fronts = {front: sorted(serials) for front, serials in index.of_fronts.items()}
        yield rows.digest, dict(rows.rows), fronts, index.waiting, index.keys, sorted(index.ending)
        yield [index.holds(it) for it in tickets], sorted(rows.awaited), list(rows.signalled)


@pytest.mark.parametrize("seed", range(4))
def test_it_does_the_same_compiled_and_interpreted(seed):
    compiled, pure = (Twin(it).ticket_index for it in ("cython", "python"))
    for found, expected in zip(run(compiled, seed), run(pure, seed), strict=True):
        assert found == expected
