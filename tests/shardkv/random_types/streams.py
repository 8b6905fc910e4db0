"""Random commands on streams. No reply depends on the clock, or on the size of Redis's blocks."""

import random
from collections.abc import Sequence

from eraft import features
from tests.shardkv.commands.frames import Frame
from tests.shardkv.random_types import element, integer, several, spoiled

LAST_PROTOCOL = features.STREAMS_7_4 - 1
NAMES = [
    *[b"XADD"] * 14,
    *[b"XREADGROUP"] * 7,
    *[b"XGROUP CREATE", b"XCLAIM", b"XAUTOCLAIM", b"XPENDING", b"XINFO STREAM"] * 3,
    *[b"XDEL", b"XACK", b"XREAD", b"XINFO GROUPS", b"XGROUP SETID"] * 2,
    *(b"XLEN", b"XRANGE", b"XREVRANGE", b"XTRIM", b"XSETID", b"XINFO CONSUMERS"),
    *(b"XGROUP DESTROY", b"XGROUP CREATECONSUMER", b"XGROUP DELCONSUMER"),
]
MAX = b"18446744073709551615"
ODD_IDS = [
    *b"0 0-0 0-1 5 6 - + $ > ( (- 5- -5 5-1-1 05-+2 5--0 5--1 3--01 5-1x 5-1\0x (5-*".split(),
    *(b" 5- 3", b"5_0", b"0" * 127, b"0" * 128, MAX + b"-" + MAX, b"18446744073709551616"),
]
GROUPS = (b"g", b"g", b"g", b"g", b"g", b"ga", b"", b"f" * 240)
CONSUMERS = (b"c", b"c", b"c", b"ca", b"d", b"", b"\xff" * 240)
UNSPOILED = {
    b"<idle>": (b"0", b"0", b"0", b"0", b"-1", b"3600000", b"x"),
    b"<maxlen>": (b"100000", b"-1"),
    b"<minid>": (b"0", b"+"),
}
"""Stand-ins for the arguments that `spoiled` must not make small numbers."""
MASKED = b"idle seen-time inactive active-time radix-tree-keys radix-tree-nodes".split()


def command(rng: random.Random, keys: Sequence[bytes]) -> list[bytes]:
    name = rng.choice(NAMES)
    args = spoiled(rng, [*name.split(), *_arguments(rng, name, keys)], [*keys, *UNSPOILED])
    if name.startswith(b"XREAD") and rng.random() < 0.02:
        args[1:1] = [b"BLOCK", rng.choice((b"-1", b"x", b"0.5"))]
    return [rng.choice(UNSPOILED[arg]) if arg in UNSPOILED else arg for arg in args]


def _arguments(rng: random.Random, name: bytes, keys: Sequence[bytes]) -> list[bytes]:
    key, group, consumer = _key(rng, keys), rng.choice(GROUPS), rng.choice(CONSUMERS)
    count, read = [b"COUNT", integer(rng)], [b"ENTRIESREAD", integer(rng)]
    match name:
        case b"XADD":
            options = _some(rng, 0.06, [b"NOMKSTREAM"], _trim(rng), [b"LIMIT", b"0"])
            fields = [element(rng) for _ in range(rng.choice((2, 2, 2, 4, 10)))]
            return [key, *options, _new_id(rng), *fields]
        case b"XTRIM":
            return [key, *_trim(rng), *_some(rng, 0.1, [b"LIMIT", integer(rng)], _trim(rng))]
        case b"XRANGE":
            return [key, *_range(rng), *_some(rng, 0.3, count, count)]
        case b"XREVRANGE":
            return [key, *_range(rng)[::-1], *_some(rng, 0.5, count)]
        case b"XDEL":
            return [key, *several(rng, _id)[:3]]
        case b"XSETID":
            added, deleted = [b"ENTRIESADDED", integer(rng)], [b"MAXDELETEDID", _id(rng)]
            return [key, rng.choice((_id(rng), b"5-20")), *_some(rng, 0.5, added, deleted)]
        case b"XREAD":
            options = _some(rng, 0.5, count) + _some(rng, 0.02, [b"NOACK"], [b"GROUP", b"g", b"c"])
            return [*options, *_streams(rng, keys, [b"0", b"$"])]
        case b"XREADGROUP":
            options = _some(rng, 0.6, count) + _some(rng, 0.1, [b"NOACK"])
            return [b"GROUP", group, consumer, *options, *_streams(rng, keys, [b">"] * 5 + [b"0"])]
        case b"XACK":
            return [key, group, *several(rng, _id)]
        case b"XPENDING" if rng.random() < 0.6:
            idle, owner = _some(rng, 0.3, [b"IDLE", b"<idle>"]), _some(rng, 0.5, [consumer])
            return [key, group, *idle, *_range(rng), integer(rng), *owner]
        case b"XPENDING" | b"XINFO CONSUMERS" | b"XGROUP DESTROY":
            return [key, group]
        case b"XCLAIM":
            return [key, group, consumer, b"<idle>", *several(rng, _id), *_claim_options(rng)]
        case b"XAUTOCLAIM":
            options = _some(rng, 0.4, count, [b"JUSTID"])
            return [key, group, consumer, b"<idle>", _range(rng)[0], *options]
        case b"XGROUP CREATE" | b"XGROUP SETID":
            creates = _some(rng, 0.7 if name.endswith(b"CREATE") else 0.03, [b"MKSTREAM"])
            start = rng.choice((b"0", b"0", b"$", _id(rng)))
            return [key, group, start, *creates, *_some(rng, 0.15, read, read)]
        case b"XGROUP CREATECONSUMER" | b"XGROUP DELCONSUMER":
            return [key, group, consumer]
        case b"XINFO STREAM":
            return [key, *rng.choice(([], [b"FULL"], [b"FULL", *count]))]
    return [key]


def _key(rng: random.Random, keys: Sequence[bytes]) -> bytes:
    """Return mostly the same key, so that its stream grows."""
    return rng.choice(keys if rng.random() < 0.5 else keys[:1])


def _some(rng: random.Random, chance: float, *options: list[bytes]) -> list[bytes]:
    chosen = [option for option in options if rng.random() < chance]
    return [arg for option in rng.sample(chosen, len(chosen)) for arg in option]


def _id(rng: random.Random) -> bytes:
    if rng.random() < 0.07:
        return rng.choice(ODD_IDS)
    return b"%d-%d" % (rng.choice((4, 5, 5, 5, 5, 5)), rng.randrange(rng.choice((4, 12, 40))))


def _new_id(rng: random.Random) -> bytes:
    """Return mostly an id that is above the last one, which this module does not know."""
    return rng.choice((*[b"5-*"] * 12, b"4-*", b"0-*", _id(rng)))


def _range(rng: random.Random) -> list[bytes]:
    return [rng.choice((end, end, _id(rng), b"(" + _id(rng))) for end in (b"-", b"+")]


def _streams(rng: random.Random, keys: Sequence[bytes], usual: list[bytes]) -> list[bytes]:
    names = [_key(rng, keys) for _ in range(rng.choice((1, 1, 1, 2, 3)))]
    return [b"STREAMS", *names, *(rng.choice([*usual, _id(rng)]) for _ in names)]


def _trim(rng: random.Random) -> list[bytes]:
    if rng.random() < 0.2:
        return rng.choice(([b"MAXLEN", b"~", b"<maxlen>"], [b"MINID", b"~", b"<minid>"]))
    word, threshold = rng.choice(((b"MAXLEN", b"%d" % rng.randrange(15)), (b"MINID", _id(rng))))
    return [word, *_some(rng, 0.3, [b"="]), threshold]


def _claim_options(rng: random.Random) -> list[bytes]:
    return _some(
        rng,
        0.25,
        [b"IDLE", rng.choice((b"0", b"-5", b"7200000"))],
        [b"TIME", rng.choice((b"1000", b"-1", b"9000000000000"))],
        [b"RETRYCOUNT", integer(rng)],
        [b"LASTID", _id(rng)],
        [b"FORCE"],
        [b"JUSTID"],
    )


def normalize(args: list[bytes], reply: Frame) -> Frame:
    if args[0] == b"XPENDING" and len(args) > 3:
        return _without_times(reply)
    return masked(_as_in_redis_7_0(reply)) if args[0] == b"XINFO" else reply


def reworded(args: list[bytes], reply: Frame) -> Frame:
    if reply.mark != b"-" or not reply.line.startswith(b"ERR Unbalanced XREAD "):
        return reply
    name = args[0].lower()
    line = reply.line.replace(b"XREAD", b"'%b'" % name)
    return reply._replace(line=line if name == b"xread" else line.replace(b"$", b">"))


def masked(frame: Frame) -> Frame:
    """Return a part of XINFO's reply without times and the figures of the radix tree."""
    items = list(map(masked, frame.items))
    for index, name in enumerate(frame.items[:-1], 1):
        if name.text in MASKED and items[index].line != b"-1":
            items[index] = items[index]._replace(line=b"")
        elif name.text == b"pending":
            items[index] = _without_times(items[index])
    return frame._replace(items=tuple(items))


def _as_in_redis_7_0(frame: Frame) -> Frame:
    """Return a part of XINFO's reply without the field of consumers that Redis 7.2 has added."""
    frame = frame._replace(items=tuple(map(_as_in_redis_7_0, frame.items)))
    for at, name in enumerate(frame.items):
        if name.text in (b"inactive", b"active-time") and not at % 2:
            items = frame.items[:at] + frame.items[at + 2 :]
            return frame._replace(
                line=b"%d" % (len(items) // (1 + (frame.mark == b"%"))), items=items
            )
    return frame


def _without_times(pending: Frame) -> Frame:
    """Return a list of pending entries, each of which ends with a time and its deliveries."""
    entries = (
        it._replace(items=(*it.items[:-2], it.items[-2]._replace(line=b""), it.items[-1]))
        for it in pending.items
    )
    return pending._replace(items=tuple(entries))
