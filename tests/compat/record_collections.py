"""The part of `record.py` for collections: pages, cuts, garbage, and the order of writes."""

import random

from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import Kind
from tests.compat.entries import Entry
from tests.compat.recorded import Recorded, once, transaction
from tests.shardkv import random_types
from tests.shardkv.mover import FIRST, KEYS, LAST, Mover
from tests.shardkv.recovering import recover, table
from tests.shardkv.types import samples

ON_TALL_TREES = """
SORT k BY nosort STORE {k}l | ZRANGESTORE {k}z k 5 -5 | COPY k {k}c
LTRIM {k}l 300 -300 | LPOP {k}l 257 | RPOP {k}l 256 | LSET {k}l 200 x | LINSERT {k}l AFTER x y
LREM {k}l 0 x | LMOVE {k}l {k}l LEFT RIGHT | BLPOP {k}l 0 | BLMPOP 0 1 {k}l RIGHT COUNT 40
BRPOP {k}l 1 | BRPOPLPUSH {k}l {k}m 0 | BLMOVE {k}m {k}l LEFT LEFT 0 | BZPOPMAX {k}z 0
BZMPOP 0 1 {k}z MIN COUNT 2
ZREMRANGEBYRANK {k}z 10 400 | ZREMRANGEBYSCORE {k}z 700 inf | ZPOPMAX {k}z 9 | BZPOPMIN {k}z 0
ZUNIONSTORE {k}u 2 k {k}z WEIGHTS 0.1 -3 | ZINTERSTORE {k}c 2 k {k}z AGGREGATE MAX
SORT {k}u ALPHA DESC LIMIT 3 900 STORE {k}l | RENAME {k}u {k}c | PEXPIRE {k}c 5 | SET {k}l v
"""
"""Each line is an entry; `k` is a sorted set with three levels of pages."""


def words(rng: random.Random, count: int) -> list[bytes]:
    """Return words whose common start makes inner pages wide, so that a few make a tall tree."""
    return [b"%b%d" % (b"-" * 90, number) for number in rng.sample(range(count), count)]


def random_commands() -> list[Entry]:
    """Each write, right and wrong, on small collections and on those with pages."""
    entries = []
    for name in filter(random_types.is_of_protocol_3, random_types.TYPES):
        group, rng = Recorded(f"random {name}"), random.Random(1)
        while len(group.entries) < 400:
            args = random_types.mixed(rng, name)
            if sum(map(len, args)) < 1500 and is_write(args):
                group.execute(*args)
                group.wall_ms += rng.randrange(3)
        group.sweep()
        entries += group.entries
    return entries


def is_write(args: list[bytes]) -> bool:
    try:
        spec = validation.lookup(args)
    except validation.CommandError:
        return False
    return spec.kind is Kind.WRITE or "write" in spec.flags


def tall_trees() -> list[Entry]:
    """Splits of inner pages, ranges that become garbage, and its sweeps."""
    group, rng = Recorded("tall trees"), random.Random(1)
    members = words(rng, 1500)
    group.execute("ZADD", "k", *(it for pair in enumerate(members) for it in pair))
    for line in ON_TALL_TREES.strip().splitlines():
        group.clients(line)
        group.entry(*group.state_machine.garbage.due(2))
    group.execute("SADD", "{k}s", *members[:400])
    group.clients("SPOP {k}s 150 | SDIFFSTORE {k}d {k}s {k}none | SPOP {k}d | SPOP {k}s 249")
    for _ in range(4):
        group.clients(" | ".join(["XADD {k}x MAXLEN ~ 700 * field value"] * 250))
    group.clients("XGROUP CREATE {k}x g 0 | XREADGROUP GROUP g a COUNT 600 STREAMS {k}x >")
    group.clients("XAUTOCLAIM {k}x g b 0 0 COUNT 300 | XTRIM {k}x MAXLEN 9")
    group.clients("XGROUP DELCONSUMER {k}x g a | XGROUP DESTROY {k}x g")
    group.entry(transaction("RPUSH {k}t a b | ZPOPMIN k 300 | SPOP {k}d 3 | DEL k"))
    group.entry(once("pop", [b"LPOP", b"{k}t"]), once("pop", [b"LPOP", b"{k}t"]))
    group.expire()
    group.sweep()
    group.entry([b"FLUSHALL"])
    return group.entries


def dumps() -> list[Entry]:
    """RESTORE of each type, and the pieces of backups."""
    group = Recorded("dumped collections")
    for key in samples.fill(group.execute, 150):
        if b"long" not in key:
            group.execute("RESTORE", key, 900, group.execute("DUMP", key), "REPLACE")
    group.clients("ERAFT.FILL l list 0 MORE a b | ERAFT.FILL l list 2 PX 50 c")
    group.clients("ERAFT.FILL h hash 0 LAST f v | ERAFT.FILL z zset 0 LAST 1.5 m")
    group.expire()
    return group.entries


def moves() -> list[Entry]:
    """Pages and garbage that move while they change, and a group that has only got half."""
    source, target = Recorded("source of pages"), Recorded("target of pages", own=None)
    key, halfway = KEYS[0], Recorded("half of the pages", own=None)
    source.execute("RPUSH", key, *words(random.Random(1), 300), bytes(700))
    move = Mover(2, FIRST, LAST, source, target)
    move.begin()
    for change in ("LPOP #", "LTRIM # 270 -1", "COPY # {#}2", "RPUSH # a", "DEL {#}2"):
        move.pull(limit_rows=3)
        source.clients(change.replace("#", key))
        source.entry(*source.state_machine.garbage.due(1))
    broken = Mover(2, FIRST, LAST, source, halfway)
    halfway.entry(broken.command("_IMPORT", 1, FIRST, LAST))
    broken.pull(limit_rows=2)
    recover(halfway, table({2: (FIRST, LAST)}), 2)
    halfway.clients(f"LPOP {key} | RPUSH {{{key}}}2 {'x' * 700} | DEL {key}")
    halfway.sweep()
    source.clients(f"COPY {key} {{{key}}}2 | DEL {{{key}}}2")
    move.copy()
    move.freeze()
    move.copy()
    move.activate()
    move.release()
    target.sweep()
    return source.entries + target.entries + halfway.entries


PARTS = (random_commands, tall_trees, dumps, moves)
