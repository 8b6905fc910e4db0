"""The part of `record.py` for `_REPLAY`."""

from eraft import features, limits
from eraft._impl import resp
from eraft.shardkv import replay
from tests.compat.entries import Entry
from tests.compat.record_budget import config
from tests.compat.recorded import Recorded


def request(expected: bytes, wanted: bytes, *lines: str) -> list[bytes]:
    commands = [it.encode().split() for it in lines]
    encoded = resp.encode(commands, 0, len(commands), 2)
    return [replay.REPLAY, replay.CHECKPOINTS[0], expected, wanted, encoded]


def replayed() -> list[Entry]:
    """Times that have passed, a repeat, a clock, a flush, a failure, and the end."""
    group = Recorded("replayed writes")
    group.entry(config(limits.MIB, features.REPLAY))
    first = request(b"", b"1", "SET {db0}a 1 PXAT 1000", "RPUSH {db0}q x y", "INCR {db0}a")
    assert group.entry(first, first) == [[b"1", 3, None]] * 2
    group.entry(request(b"1", b"2", "CLOCK 500", "PEXPIRE {db0}q 7", "CLOCK 1", "LPOP {db0}q"))
    group.entry(request(b"2", b"3", "FLUSHDB", "SET {db0}b text"))
    ((failed, _, _),) = group.entry(request(b"3", b"4", "SET {db0}c 1", "INCR {db0}b"))
    assert failed == replay.FAILED + b"1"
    group.entry(request(failed, b""))
    return group.entries


def failures() -> list[Entry]:
    """A checkpoint that tells all failed commands, and their repair."""
    group = Recorded("failures of a replay")
    group.entry(config(limits.MIB, features.REPLAY_FAILURES))
    lines = ("SET {db0}a text", "INCR {db0}a", "CLOCK 5", "SET {db0}b 1", "LPOP {db0}b")
    ((failed, _, _),) = group.entry(request(b"", b"1", *lines))
    assert failed == replay.FAILED + b"1 3 of 4"
    assert group.entry(request(failed, b"1", "DEL {db0}a {db0}b")) == [[b"1", 1, None]]
    return group.entries


PARTS = (replayed, failures)
