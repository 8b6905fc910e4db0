"""The part of `record.py` for `_REPLAY`."""

from eraft import features, limits
from eraft._impl import resp
from eraft.shardkv import batches, fence, replay
from eraft.shardkv.tickets.messages import Head
from tests.compat.entries import Entry
from tests.compat.record_batches import BUCKET, TAG
from tests.compat.record_budget import config
from tests.compat.record_tickets import message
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


def restored() -> list[Entry]:
    """A fence, what it refuses, a failure behind it, its end, and a flush with its sender."""
    group = Recorded("a restored database")
    group.entry(config(limits.MIB, features.FENCES))

    def fenced(expected: bytes, wanted: bytes, *lines: str) -> list[bytes]:
        return [replay.REPLAY, fence.KEYS[0], *request(expected, wanted, *lines)[2:]]

    def batch(number: int, line: str) -> list[bytes]:
        command = resp.encode_command(line.encode().split())
        return [batches.BATCH, b"{db0}", batches.ID.pack(1, 1, number), b"", command]

    group.entry(fenced(b"", b"1", "RPUSH {db0}q x"), batch(1, "FLUSHDB"), [b"FLUSHALL"])
    ((failed, keys, _, _),) = group.entry(fenced(b"1", b"2", "INCR {db0}q"))
    assert (failed, keys) == (replay.FAILED + b"2", 1)
    group.entry(fenced(failed, fence.OPEN + b"3"), batch(2, "FLUSHDB FLUSHALL user 1.2.3.4:5 name"))
    return group.entries


def _tickets(name: str, protocol: int) -> list[Entry]:
    """Blocked commands that wait when a replay begins, and the writes that they wait for."""
    group = Recorded(name)
    group.configure(protocol=protocol)
    group.entry(message(Head(BUCKET, 1, 1, 1, 0), "BRPOP #l 0 | XREAD BLOCK 0 STREAMS #s 0"))
    tag = TAG.decode()
    logged = request(b"", b"1", f"RPUSH {tag}l a", f"XADD {tag}s 1 f v")
    group.entry([replay.REPLAY, TAG + replay.CHECKPOINT, *logged[2:]])
    assert group.execute("LLEN", f"{tag}l") == (protocol >= features.REPLAY_ENDS_POPS)
    return group.entries


def filled_pops() -> list[Entry]:
    return _tickets("pops that a replay fills", features.COUNTED_RETURNS)


def refused_pops() -> list[Entry]:
    return _tickets("pops that a replay refuses", features.REPLAY_ENDS_POPS)


PARTS = (replayed, failures, restored, filled_pops, refused_pops)
