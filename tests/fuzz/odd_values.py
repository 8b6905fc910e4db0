"""Commands that store odd values: by ordinary writes, in pieces, and from dumps and rows."""

from random import Random
from typing import Final

from eraft.shardkv.rdb import dump_collections, dump_format
from eraft.shardkv.types.pieces import TYPES
from tests.fuzz.odd_commands import FLOATS, INTEGERS, KEYS, TEXTS

_COUNTS: Final = 0, 1, 2, -1, 2**63 - 1, -(2**63)
_TIMES_MS: Final = 0, 1, 1_700_000_000_000, 2**63 - 1
_IDS: Final = [
    b"%d-%d" % (ms, sequence) for ms in (0, 1, 5, 2**64 - 1) for sequence in (0, 1, 2**64 - 1)
]
_SCORES: Final = b"0 -0.0 1 1 2 inf -inf 1.7976931348623157e308 5e-324".split()


def fill(rng: Random, group: str) -> list[bytes]:
    """Return a command that replaces a key of a command group."""
    key = rng.choice(KEYS[group])
    if group == "string":
        lasting = rng.choice(([], [], [b"PX", b"5"], [b"PXAT", b"%d" % (2**63 - 1)]))
        return [b"SET", key, _text(rng), *lasting]
    name = b"zset" if group == "sorted-set" else group.encode()
    elements = _stream(rng) if group == "stream" else _elements(rng, group)
    if rng.random() < 0.5:
        return [b"RESTORE", key, b"0", dump_collections.dump(TYPES[name], elements), b"REPLACE"]
    return [b"ERAFT.FILL", key, name, b"0", b"LAST", *(word for it in elements for word in it)]


def forged_dump(rng: Random, key: bytes, payload: bytes) -> list[bytes]:
    """Return a RESTORE of a dump in which bytes are changed, with the right checksum."""
    data = _changed(rng, payload[: -dump_format.FOOTER_BYTES])
    return [b"RESTORE", key, b"0", dump_format.sealed(data), b"REPLACE"]


def forged_row(rng: Random, key: bytes, row: bytes) -> list[bytes]:
    """Return an ERAFT.RESTORE of a row in which bytes are changed, or the type."""
    retyped = bytes((rng.randrange(16),)) + row[1:]
    return [b"ERAFT.RESTORE", key, retyped if rng.random() < 0.3 else _changed(rng, row)]


def _changed(rng: Random, data: bytes) -> bytes:
    changed = bytearray(data)
    for _ in range(rng.randint(1, 2)):
        index = rng.randrange(len(data))
        changed[index] = rng.choice((0, 0x7F, 0x80, 0xF8, 0xFF, data[index] ^ 1, data[index] ^ 2))
    return bytes(changed)


def _text(rng: Random) -> bytes:
    return rng.choice(rng.choice((INTEGERS, FLOATS, TEXTS)))


def _elements(rng: Random, group: str) -> list[tuple[bytes, ...]]:
    """Return few elements, or enough for pages."""
    names = [b"2", b"a", b"1", _text(rng), *(b"%040d" % it for it in range(60))]
    names = list(dict.fromkeys(names[: rng.choice((1, 3, 3, 4, 4, 64))]))
    if group == "hash":
        return [(name, _text(rng) if len(name) < 40 else b"v") for name in names]
    return [(rng.choice(_SCORES), name) if group == "sorted-set" else (name,) for name in names]


def _stream(rng: Random) -> list[tuple[bytes, ...]]:
    """Return a stream whose counters, times and ids need not fit each other."""

    def number(choices: tuple[int, ...]) -> bytes:
        return b"%d" % rng.choice(choices)

    elements: list[tuple[bytes, ...]] = []
    for group in (b"a", b"1")[: rng.choice((0, 1, 2, 2))]:
        elements.append((b"GROUP", group, rng.choice(_IDS), number(_COUNTS)))
        elements.append((b"CONSUMER", group, b"a", number(_TIMES_MS)))
        elements += [
            (b"PENDING", group, entry_id, b"a", number(_TIMES_MS), number(_COUNTS))
            for entry_id in sorted(rng.sample(_IDS, rng.randrange(9)), key=_IDS.index)
        ]
    ids = sorted(rng.sample(_IDS[1:], rng.randrange(9)), key=_IDS.index)
    elements += [(b"ENTRY", entry_id, b"1", b"a", _text(rng)) for entry_id in ids]
    last_id = rng.choice(_IDS[_IDS.index(ids[-1]) :] if ids else _IDS)
    added = number((len(ids), len(ids) + 1, 2**63 - 1, -(2**63)))
    return [*elements, (b"IDS", last_id, rng.choice(_IDS), added)]
