"""The part of `record.py` for the commands and values of protocol 4."""

import random

from eraft.shardkv import transactions
from tests.compat.entries import Entry
from tests.compat.recorded import Recorded, transaction
from tests.shardkv import random_types
from tests.shardkv.mover import Mover

COMMANDS = 150
LARGE_BYTES = 400
"""Of a random command. Larger ones would only make the file long."""


def newer_commands() -> list[Entry]:
    """Random commands of each command group."""
    entries = []
    for name in random_types.TYPES:
        if not random_types.is_of_protocol_3(name):
            group, rng = Recorded(name.replace("_", " ")), random.Random(1)
            group.configure()
            while len(group.entries) < COMMANDS:
                args = random_types.mixed(rng, name)
                if sum(map(len, args)) <= LARGE_BYTES:
                    group.execute(*args)
            entries += group.entries
    return entries


def newer_values() -> list[Entry]:
    """Values that are restored, moved and expired; and the writes that chance leaves out."""
    source, target = Recorded("source of newer values"), Recorded("their target", own=None)
    for group in (source, target):
        group.configure()
    fields = " ".join(f"{number} v" for number in range(300))
    source.clients(f"HSETEX h PX 900 FIELDS 300 {fields} | HPEXPIRE h 2000 FIELDS 2 1 2")
    source.execute("RESTORE", "{h}2", 0, source.execute("DUMP", "h"))
    source.execute("ERAFT.FILL", "filled", "hash+ttl", 0, "LAST", "f", "v", source.wall_ms + 9)
    source.execute("ERAFT.FILL", "pieces", "string", 0, "LAST", 50_000, "end")
    source.clients("SETBIT bits 4294967295 1 | SET lock a | DELIFEQ lock b | DELIFEQ lock a")
    source.execute("PFADD", "dense", *range(3000))
    source.clients(" | ".join([f"XADD x MAXLEN ~ 2 * f {'v' * 1000}"] * 9))
    name, key, watched, commands = transaction("INCR n")
    source.entry([name, key, watched, transactions.with_origin(commands, 7)])
    move = Mover(2, 0, 16383, source, target)
    for step in (move.begin, move.copy, move.freeze, move.copy, move.activate, move.release):
        step()
    for _ in range(2):
        target.expire()
    assert target.execute("EXISTS", "h", "{h}2") == 0
    return source.entries + target.entries


PARTS = (newer_commands, newer_values)
