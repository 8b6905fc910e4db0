"""The fast path of new entries to the peers does the same as the slow path."""

from contextlib import suppress
from random import Random

import pytest

from eraft.errors import TransferRefused, TransferUnderWay
from eraft.raft import Ready, fast_path
from eraft.types import ConfState, HardState, MessageKind
from tests.raft.solo import Solo

pytestmark = pytest.mark.slow


FIELDS = (
    *("replica_id", "match", "next", "probing", "window", "in_flight", "bytes_in_flight"),
    *("waiting_since", "fetching", "snapshotting", "snapshot_index", "active"),
)

OFTEN = "p" * 12 + "a" * 25 + "d" * 30
RARELY = "xrhtttufsl"


class Fast(Solo):
    """Takes the fast path where it is open, and counts that."""

    replicated = 0

    def take(self) -> Ready:
        """Return the next Ready, with the output of the fast path before it added."""
        raft, messages = self.raft, []
        first_index, entries, _ = fast_path.lead(raft, messages)
        token, has_hard_state = fast_path.take_for_log(raft, first_index) if entries else (0, False)
        ready = super().take()
        if messages:
            ready.messages = [*messages, *ready.messages]
        if entries:
            self.replicated += 1
            assert not ready.token
            ready.token, ready.first_index, ready.entries = token, first_index, entries
            if has_hard_state:
                ready.hard_state = HardState(raft.term, raft.vote, raft.commit)
        return ready


def state(solo: Solo) -> object:
    leadership = solo.raft._leadership
    assert leadership is not None
    peers = [[getattr(peer, name) for name in FIELDS] for peer in leadership._peers.values()]
    return solo.raft.status(), peers, leadership.reads.confirmed, solo.raft.has_ready()


def do(solo: Solo, seed: int) -> object:
    """Let something happen that depends only on the seed and on the state."""
    rng = Random(seed)
    raft = solo.raft
    peer = rng.choice(solo.peers())
    last = raft.last_index
    leadership = raft._leadership
    assert leadership is not None
    context = rng.randint(0, leadership.reads.context)
    known = leadership._peers[peer]
    match rng.choice(OFTEN + RARELY):
        case "p":
            with suppress(TransferUnderWay):
                raft.propose(b"x" * rng.choice((1, 1, 1, 100, 1000)))
            return None
        case "l":
            with suppress(TransferRefused):
                raft.transfer_leadership(peer)
            return None
        case "a":
            index = rng.choice((known.next - 1, known.next - 1, rng.randint(0, last)))
            return solo.acknowledge(peer, index, context=context)
        case "x":
            index, hint = rng.randint(known.match, last), rng.randint(0, last)
            return solo.acknowledge(peer, index, hint=hint, reject=True, context=context)
        case "r":
            return raft.read_index()
        case "h":
            return solo.hear(MessageKind.HEARTBEAT_REPLY, peer, context=context)
        case "t":
            return raft.tick()
        case "u":
            return raft.on_unreachable(peer) if rng.random() < 0.2 else None
        case "f":
            return raft.compact(rng.randint(raft.log.base_index, raft.applied))
        case "s":
            return raft.on_fetch_failed(peer, compacted=rng.random() < 0.2)
        case _:
            ready = solo.take()
            if ready.token and rng.random() < 0.8:
                raft.on_persisted(ready.token)
            if ready.apply:
                solo.apply(*ready.apply)
            return ready


@pytest.mark.parametrize("seed", range(40))
def test_both_paths_leave_the_same_state(seed: int) -> None:
    rng = Random(seed)
    settings = {
        "conf": rng.choice(
            (ConfState((1, 2, 3)), ConfState((1, 2, 3, 4), (5,)), ConfState((1, 2), (), (2, 3, 4)))
        ),
        "appends_in_flight": rng.choice((1, 2, 5)),
        "append_limit_bytes": rng.choice((200, 100_000)),
        "bytes_in_flight": rng.choice((300, 100_000)),
        "election_ticks": 10,
    }
    slow, fast = Solo(**settings).lead(), Fast(**settings)
    Solo.lead(fast)
    for _ in range(1000):
        step = rng.getrandbits(60)
        assert do(slow, step) == do(fast, step)
        assert state(slow) == state(fast)
    assert fast.replicated
