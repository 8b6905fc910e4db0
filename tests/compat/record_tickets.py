"""The entries of tickets, for `record.py`."""

from itertools import count

from eraft import features, limits
from eraft._impl import resp
from eraft.node.tickets import ticket_frames
from eraft.shardkv.tickets import calls, messages, takes
from eraft.shardkv.tickets.messages import Cause, Extent, Head
from tests.compat.entries import Entry
from tests.compat.record_batches import BUCKET, TAG, batch, encoded
from tests.compat.recorded import Recorded
from tests.jobs.payloads import tag, tagged_celery
from tests.shardkv.mover import Mover

WAITING = (
    "BLPOP #a #l 0 | BLMOVE #l #a LEFT RIGHT 0 | BRPOP #l 0 | BLMPOP 0 1 #l RIGHT COUNT 2"
    " | BZPOPMIN #z 0 | BZMPOP 0 1 #z MAX | XREAD BLOCK 0 STREAMS #s 0 | XREAD BLOCK 0 STREAMS #s $"
    " | XREADGROUP GROUP g c BLOCK 0 STREAMS #s > | BLPOP #none 0 | SPOP #set 2 | BLPOP #set 0"
)
WRITES = "RPUSH #l a b c d e f | PEXPIRE #l 9000 | ZADD #z 1 a 2.5 b | XADD #s 1 f v"


def message(head: Head, line: str = "", done=(), back=(), leave=()) -> list[bytes]:
    commands = [it.encode().replace(b"#", TAG).split() for it in line.split("|") if it]
    new = [(100 * head.number + at, calls.encode(TAG, it)) for at, it in enumerate(commands)]
    return ticket_frames.command(head, new, done, back, leave)


def tickets() -> list[Entry]:
    """Tickets that are filled, confirmed, moved, returned, evicted and flushed."""
    source, target = Recorded("source of tickets"), Recorded("target of tickets", own=None)
    heads = [Head(BUCKET, 1, 1, number, 0) for number in range(6)]
    source.entry(batch(1, 1, 1, encoded("XGROUP CREATE #s g 0 MKSTREAM | SADD #set 1 2 3")))
    source.entry(message(heads[1], WAITING), message(heads[1]._replace(node=2), WAITING))
    move = Mover(2, BUCKET, BUCKET, source, target)
    move.begin()
    move.copy(limit_rows=3)
    source.entry(batch(1, 1, 2, encoded(WRITES)))
    source.entry(message(heads[2], "", [100], [102], [103, 109]), message(heads[1], WAITING))
    move.freeze()
    source.entry(message(heads[3], WAITING))
    move.copy()
    move.activate()
    move.release()
    target.entry(messages.eviction(heads[1]._replace(node=2), Extent.WAITING))
    target.entry(messages.eviction(heads[2], Extent.FILLED), message(heads[3], WAITING))
    target.entry(message(heads[5], WAITING), message(heads[1]._replace(start=2), WAITING))
    target.entry(batch(1, 1, 3, encoded("FLUSHDB")), message(heads[1]._replace(start=3)))
    return source.entries + target.entries


def take(start: int, serial: int, write: str) -> list[bytes]:
    owner = takes.Owner(BUCKET, 1, start, serial)
    return takes.command(owner, write.encode().replace(b"#", TAG).split())


def tickets_of_scripts() -> list[Entry]:
    """Pops of scripts: alone and in batches, confirmed and returned, and of other starts."""
    group = Recorded("tickets of scripts")
    fill = "RPUSH #l a b c d e | ZADD #z 1 a 2.5 b 3 c 4 d | PEXPIRE #z 9000 | SADD #set 1 2 3"
    group.entry(batch(1, 1, 1, encoded(fill)))
    group.entry(take(2, 1, "ZREM #z b"), take(2, 2, "LPOP #l"), take(1, 3, "LPOP #l"))
    writes = ("ZREM #z a x d a", "ZPOPMAX #z", "LMPOP 2 #none #l RIGHT COUNT 2", "SPOP #set 2")
    taken = [resp.encode_command(take(2, serial, it)) for serial, it in enumerate(writes, 3)]
    group.entry(batch(1, 2, 1, b"".join(taken)))
    head = Head(BUCKET, 1, 2, 1, 0)
    group.entry(message(head, "", done=[1], back=[3, 5], leave=[2]))
    group.entry(messages.eviction(head, Extent.FILLED), take(2, 7, "RPOP #l"))
    group.entry(take(3, 7, "RPOP #l"))
    return group.entries


def tickets_of_ranges() -> list[Entry]:
    """Removals by score, of which one is confirmed and one returns."""
    group = Recorded("tickets of ranges")
    group.entry(batch(1, 1, 1, encoded("ZADD #z 1 a 2.5 b 3 c 4 d | PEXPIRE #z 9000")))
    group.entry(take(1, 1, "ZREMRANGEBYSCORE #z -inf (3"), take(1, 2, "ZREMRANGEBYSCORE #z 3 9"))
    group.entry(message(Head(BUCKET, 1, 1, 1, 0), "", done=[2], back=[1]))
    return group.entries


def notes_and_returns() -> list[Entry]:
    """Tasks that are noted, confirmed without a note or set aside, and jobs that stay unread."""
    group = Recorded("notes and returns")
    group.configure(protocol=features.COUNTED_RETURNS, max_returns=2)
    numbers = count(1)

    def pop(line: str) -> int:
        number = next(numbers)
        group.entry(message(Head(BUCKET, 1, 1, number, 0), line))
        return 100 * number

    def report(**lists: list[int]) -> None:
        group.entry(message(Head(BUCKET, 1, 1, next(numbers), 0), **lists))

    for queue in b"noted", b"confirmed", b"new":
        group.entry([b"LPUSH", TAG + queue, *map(tagged_celery, range(3))])
    serial = pop("BRPOP #noted #other 0")
    group.entry([b"HSET", TAG + b"unacked", tag(0), b"[%b]" % tagged_celery(0)])
    report(back=[serial | Cause.UNNOTED])
    report(done=[pop("BRPOP #confirmed 0")])
    for line in *["BRPOP #noted 0"] * 4, *["BLPOP #new 0"] * 2:
        report(back=[pop(line) | Cause.UNNOTED])
    large = b"x" * limits.COUNTED_JOB_BYTES
    group.entry([b"ZADD", TAG + b"z", b"1.5", large, b"2", b"small"], [b"RPUSH", TAG + b"l", large])
    for line in *["BZMPOP 0 1 #z MIN COUNT 2"] * 3, "BLMOVE #l #m LEFT LEFT 0":
        report(back=[pop(line) | Cause.UNREAD])
    report(done=[pop("BLPOP #l 0")])
    return group.entries


PARTS = (tickets, tickets_of_scripts, tickets_of_ranges, notes_and_returns)
