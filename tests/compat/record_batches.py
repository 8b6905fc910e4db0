"""The entries of relayed batches, for `record.py`."""

from eraft import databases
from eraft._impl import reply_codec, resp
from eraft.shardkv import batches
from tests.compat.entries import Entry
from tests.compat.recorded import Recorded
from tests.shardkv.mover import Mover

TAG, BUCKET = databases.TAGS[0], databases.BUCKET_OF[0]


def encoded(line: str) -> bytes:
    """Return the commands of a line, in which `#` stands for the tag."""
    commands = [it.encode().replace(b"#", TAG).split() for it in line.split("|") if it]
    return resp.encode(commands, 0, len(commands), 2)


def batch(node: int, start: int, number: int, commands: bytes, given: bytes = b"") -> list[bytes]:
    return [batches.BATCH, TAG, batches.ID.pack(node, start, number), given, commands]


def relayed() -> list[Entry]:
    """New, repeated and late batches of a database that goes to another group and back."""
    source, target = Recorded("source of batches"), Recorded("target of batches", own=None)
    incr = encoded("INCR #n")
    wrapped = [
        [b"_EXEC", TAG, b"", incr + encoded("INCRBYFLOAT #n 1") + incr],
        [b"_ONCE", TAG, b"t", b"1", b"", encoded("BLPOP #l 0")],
    ]
    mixed = encoded("RPUSH #l a b | GET #n | SADD #s 1 2 3 4 5 6 | SPOP #s 2 | SET #t v EX 5")
    mixed += resp.encode(wrapped, 0, 2, 2) + incr
    source.clients("SET {db4}other 1")
    for start, (giving, getting) in enumerate([(source, target), (target, source)], start=2):
        for number in (1, 2, 2, 1, 256):
            giving.entry(batch(1, start, number, incr), batch(2, start, number, mixed))
        giving.entry(batch(1, start - 1, 999, incr), batch(1, start, 257, b""))
        move = Mover(start, BUCKET, BUCKET, giving, getting)
        move.begin()
        move.copy(limit_rows=1)
        last = batch(1, start, 258, incr + encoded("FLUSHDB") + incr, b"*1\r\n:7\r\n")
        giving.entry(last)
        move.freeze()
        giving.entry(batch(1, start, 259, incr))
        move.copy()
        move.activate()
        move.release()
        getting.entry(last, batch(2, start, 256, mixed), batch(1, start, 259, incr))
    return source.entries + target.entries


def messages_and_patterns() -> list[Entry]:
    """The other commands of standalone mode, whose replies a batch keeps in its row."""
    group = Recorded("messages and patterns")
    lines = (
        "_PUBLISH # news 1 2 | _SPUBLISH # news 1 0 | _PUBLISH # news",
        "RPUSH #l a b c | MSET #wa 3 #wb 1 | HSET #ha f x | SORT #l BY w* GET h*->f STORE #s",
        "SORT #l BY w* ALPHA DESC GET w*",
    )
    inner = encoded("_PUBLISH # news 1 2") + resp.encode(
        [[b"_REPLY", reply_codec.encode([1, b"a"])]], 0, 1, 2
    )
    transaction = resp.encode([[b"_EXEC", TAG, b"", inner]], 0, 1, 2)
    for number, commands in enumerate([*map(encoded, lines), transaction], start=1):
        group.entry(batch(1, 1, number, commands))
    return group.entries


PARTS = (relayed, messages_and_patterns)
