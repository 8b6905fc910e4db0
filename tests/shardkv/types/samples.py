"""Collections of all types and shapes, and their contents as any client sees them."""

from collections.abc import Callable, Iterator
from typing import Any, Final

from eraft._impl import resp
from tests.shardkv.group import START_MS

Execute = Callable[..., Any]

LATER_MS: Final = 4_000_000_000_000
INTEGERS: Final = [
    b"%d" % number
    for bits in (0, 4, 7, 12, 15, 23, 31, 62)
    for number in (2**bits - 1, 2**bits, -(2**bits), -(2**bits) - 1)
]
TEXTS: Final = [b"", b"01", b"\r\n\0\xff", *(b"x" * size for size in (63, 64, 4096, 16378, 16379))]
SCORES: Final = [b"inf", b"-inf", b"0.1", b"5e-324", b"1.7976931348623157e308", b"-3", b"1e22"]
_TYPES: Final = (b"string", b"hash", b"list", b"set", b"zset", b"stream")


def commands(length: int) -> Iterator[list[bytes]]:
    """Yield the commands that make them; the large ones have so many elements."""
    for words in _commands(length):
        yield [it if isinstance(it, bytes) else str(it).encode() for it in words]


def _commands(length: int) -> Iterator[list[Any]]:
    many = [b"element %d" % number for number in range(length)]
    shapes = {"small": TEXTS[:3], "numbers": INTEGERS, "long": TEXTS, "large": many}
    for shape, words in shapes.items():
        pairs = zip(words, reversed(words), strict=True)
        scored = ((SCORES[index % len(SCORES)], it) for index, it in enumerate(words))
        yield ["RPUSH", f"list:{shape}", *words, *words[:2]]
        yield ["SADD", f"set:{shape}", *words]
        yield ["HSET", f"hash:{shape}", *(it for pair in pairs for it in pair)]
        yield ["ZADD", f"zset:{shape}", *(it for pair in scored for it in pair)]
        for index, word in enumerate(words, 1):
            more = ["other", word] * (index % 3 == 0)
            yield ["XADD", f"stream:{shape}", f"{index}-{index % 4}", "field", word, *more]
    yield ["XADD", "stream:small", f"{2**64 - 1}-{2**64 - 1}", "field", "last"]
    yield ["XGROUP", "CREATE", "stream:new", "group", "$", "MKSTREAM"]
    yield ["XADD", "stream:empty", "MAXLEN", 0, "7-7", "field", "gone"]
    key = "stream:large"
    for group, consumer, count in (("a", "x", 3), ("b", "x", length - 5), ("b", "", 2)):
        if consumer:
            yield ["XGROUP", "CREATE", key, group, 0]
        yield ["XREADGROUP", "GROUP", group, consumer, "COUNT", count, "STREAMS", key, ">"]
    yield ["XGROUP", "CREATE", key, "ahead", f"{length + 9}-0", "ENTRIESREAD", 3]
    yield ["XGROUP", "CREATECONSUMER", key, "a", "idle"]
    yield ["XCLAIM", key, "b", "y", 0, "4-0", "TIME", START_MS - 5, "RETRYCOUNT", 7]
    yield ["XDEL", key, "2-2", f"{length}-{length % 4}"]  # the first one is pending
    yield ["XTRIM", key, "MINID", 2]
    yield ["SET", "string", "text"]
    for key in ("hash:small", "list:large", "stream:large"):
        yield ["PEXPIREAT", key, LATER_MS]


def fill(execute: Execute, length: int) -> list[bytes]:
    """Make them, and return their keys."""
    keys = set()
    for args in commands(length):
        assert "Error" not in type(reply := execute(*args)).__name__, reply
        keys.update(it for it in args[1:3] if it.partition(b":")[0] in _TYPES)
    return sorted(keys)


def contents(execute: Execute, key: bytes, *, times: bool = True) -> Any:
    """Return type, expiry time and value. Without `times` it has none that a copy may round."""

    def ask(*words: bytes) -> Any:
        return _flat(execute(*words))

    kind, (expiry_ms,) = execute(b"TYPE", key), ask(b"PEXPIRETIME", key)
    match bytes(kind):
        case b"hash":
            words = ask(b"HGETALL", key)
            value: Any = dict(zip(words[::2], words[1::2], strict=True))
        case b"list":
            value = ask(b"LRANGE", key, b"0", b"-1")
        case b"set":
            value = sorted(ask(b"SMEMBERS", key))
        case b"zset":
            words = ask(b"ZRANGE", key, b"0", b"-1", b"WITHSCORES")
            value = words[::2], list(map(float, words[1::2]))
        case b"stream":
            words = ask(b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0")
            del words[2:6]  # the nodes of a radix tree
            while b"active-time" in words:  # Redis 7.0 lacks it
                del words[(at := words.index(b"active-time")) : at + 2]
            value = [it for it in words if times or not (type(it) is int and it > START_MS // 2)]
        case _:
            value = ask(b"GET", key)
    return bytes(kind), expiry_ms if times else round(expiry_ms, -4), value


def _flat(reply: Any) -> list[Any]:
    if isinstance(reply, dict):
        reply = list(reply.items())
    if isinstance(reply, (list, tuple)) and reply is not resp.NO_ARRAY:
        return [it for item in reply for it in _flat(item)]
    return [reply]
