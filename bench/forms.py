"""The ordinary forms of all commands on keys, generated from their lines in the command table.

A command has its shortest form, one for each option and each choice, and one with more than 32
arguments for each list that it takes. A list of keys has a form with two as well. Every key of a
form is a value of its own: a string of 64 bytes, or a collection of four elements.

The tables here give the arguments values by their names. A new command needs an entry only if it
has a new name, or does not work on the usual value of its group.
"""

from __future__ import annotations

import argparse
import hashlib
from collections.abc import Iterator
from fnmatch import fnmatchcase
from importlib import import_module
from typing import NamedTuple, TypeVar

from bench import commands
from bench.commands import DIGITS, EXPIRING, PLACEHOLDERS, PLAIN, VALUE, Request, collection, string
from bench.pipelines import ANY
from eraft._impl import row_codec
from eraft.shardkv.command_table.grammar import split
from eraft.shardkv.command_table.key_positions import names_key
from eraft.shardkv.command_table.specs import CommandSpec, Kind, in_order
from eraft.shardkv.rdb import dump_format
from eraft.tools.cluster_client import admin

T = TypeVar("T")
State = tuple[Request, ...]
"""The requests that prepare a key. The last one names it first."""

LONG = 33
"""The number of words in a long list."""
ON_KEYS = (Kind.READ, Kind.WRITE, Kind.SCRIPT, Kind.ONCE)
ALWAYS_REFUSED = (b"ERAFT.REPLAY", b"OBJECT|IDLETIME")

SCRIPT = "return(redis.call('GET',KEYS[1]))"
LIBRARY = """#!lua name=bench
redis.register_function{
  function_name='bench_get', flags={'no-writes'},
  callback=function(keys) return redis.call('GET', keys[1]) end
}"""
BEFORE = (("SCRIPT", "LOAD", SCRIPT), ("FUNCTION", "LOAD", "REPLACE", LIBRARY))
"""The commands that a server needs once."""
BINARY = {
    "PAYLOAD": dump_format.dump(VALUE.encode()),
    "ROW": row_codec.encode_row(1, 0, VALUE.encode()),
}
"""Words that stand for bytes."""

MISSING = string("DEL new:KEY", b":")
SHORT = string("SET KEY ordinary")
NUMBERS = collection("LLEN l:KEY", "RPUSH l:KEY 3 1 4 2")
STREAM = collection(
    "XLEN x:KEY", *(f"XADD x:KEY {it}-1 field VALUE" for it in range(1, 5)), reply=b"$"
)
GROUP = (
    *STREAM,
    Request("XGROUP CREATE x:KEY workers 0", b"+OK"),
    Request("XREADGROUP GROUP workers worker COUNT 2 STREAMS x:KEY >", ANY),
    STREAM[-1],
)
"""A stream with a group, in which two entries are pending and two are new."""
PLACES = collection("ZCARD g:KEY", "GEOADD g:KEY 1 1 one 1 1.001 two 1.001 1 three 2 2 four")
SKETCH = (
    Request("DEL p:KEY", b":"),
    Request("PFADD p:KEY one two three four", b":1"),
    Request("PFCOUNT p:KEY", b":4"),
)


def _each(names: str, value: T) -> dict[str, T]:
    return dict.fromkeys(names.split(), value)


STATES: dict[str, State] = {
    "": PLAIN,
    "hash": commands.HASH,
    "list": commands.LIST,
    "set": commands.SET,
    "sorted-set": commands.SORTED_SET,
    "stream": STREAM,
    "geo": PLACES,
    "hyperloglog": SKETCH,
    **_each("XACK XACKDEL XAUTOCLAIM XCLAIM XGROUP XINFO XPENDING XREADGROUP", GROUP),
    "XGROUP|CREATE": STREAM,
    **_each("INCR INCRBY INCRBYFLOAT DECR DECRBY ERAFT.ONCE", DIGITS),
    **_each("TTL PTTL EXPIRETIME PEXPIRETIME PERSIST GETEX", EXPIRING),
    **_each("EXPIRE PEXPIRE EXPIREAT PEXPIREAT", EXPIRING),
    **_each("EXPIRE:NX PEXPIRE:NX EXPIREAT:NX PEXPIREAT:NX", PLAIN),
    **_each("EXPIRE:LT PEXPIRE:LT EXPIREAT:LT PEXPIREAT:LT", PLAIN),
    **_each("SET:NX SETNX MSETNX RESTORE ERAFT.RESTORE ERAFT.FILL OBJECT|FREQ", MISSING),
    **_each("SORT SORT_RO", NUMBERS),
    "LCS": SHORT,
}
"""The state of a form's keys, by the first of its `_scopes` that is here."""
CREATED = ("destination", "destkey", "newkey")
"""The keys that are missing before."""
COUNTED = {"numfields": "field", "numids": "id"}

VALUES: dict[str, dict[str, str]] = {
    "": {
        **_each("value element pivot wanted arg", "VALUE"),
        **_each("field member", "three"),
        **_each("start offset cursor ttl timeout min min-idle-time", "0"),
        **_each("end stop max", "3"),
        "count": "2",
        "seconds": "100000",
        "milliseconds": "100000000",
        "unix-time-seconds": "4000000000",
        "unix-time-milliseconds": "4000000000000",
        "pattern": "t*",
        "destination-db": "0",
        "serialized-value": "PAYLOAD",
        "row": "ROW",
        "script": SCRIPT,
        "sha1": hashlib.sha1(SCRIPT.encode()).hexdigest(),
        "function": "bench_get",
    },
    "bitmap": {"encoding": "u8", "operation": "OR", "value": "1"},
    "stream": {
        **_each("id lastid max-deleted-id", "1-1"),
        "group": "workers",
        "consumer": "worker",
        "start": "-",
        "end": "+",
        "threshold": "3",
        "last-id": "9-1",
        "entries-added": "9",
    },
    "geo": {"member1": "one", "member2": "two", **_each("radius width height", "500")},
    "PFADD": {"element": "five"},
    **_each("HSET HSETEX HSETNX HMSET HINCRBY HINCRBYFLOAT", {"field": "five"}),
    **_each("SADD ZADD GEOADD", {"member": "five"}),
    **_each("ZADD:XX ZADD:GT ZADD:INCR", {"member": "one", "score": "5"}),
    **_each(
        "ZLEXCOUNT ZRANGEBYLEX ZREVRANGEBYLEX ZREMRANGEBYLEX ZRANGE:BYLEX ZRANGESTORE:BYLEX",
        {"min": "-", "max": "+", "start": "-", "stop": "+"},
    ),
    **_each("ZRANGE:LIMIT ZRANGESTORE:LIMIT", {"LIMIT": "BYSCORE LIMIT"}),
    **_each("XADD:LIMIT XTRIM:LIMIT", {"threshold": "~ 3"}),
    **_each("SORT SORT_RO", {"pattern": "weight:*"}),
    "LTRIM": {"stop": "2"},
    "XADD": {"id": "9-1"},
    "XREADGROUP": {"id": ">"},
    "XGROUP|CREATECONSUMER": {"consumer": "another"},
    "ERAFT.ONCE": {"token": "TOKEN", "command": "INCR KEY"},
    "ERAFT.FILL": {"type": "list"},
}
"""The words for an argument, by the first of a form's `_scopes` that has its name. Otherwise 1."""


class Form(NamedTuple):
    """One way to call a command."""

    title: str
    request: Request
    states: tuple[State, ...]
    """That of each KEY."""
    writes: bool

    def encoded(self) -> bytes:
        """Return the command, with a placeholder for each of its `numbers`."""
        data = self.request.encoded()
        for word, value in BINARY.items():
            data = data.replace(admin.bulk(word), admin.bulk(value).replace(b"%", b"%%"))
        return data

    def numbers(self, count: int) -> list[tuple[int, ...]]:
        """Return the numbers in so many commands, no two of which have the same key."""
        width = len(PLACEHOLDERS.findall(self.request.words))
        return [tuple(range(first, first + width)) for first in range(0, count * width, width)]

    def keys(self, count: int) -> dict[State, list[int]]:
        """Return the numbers of the keys that so many commands need in each state."""
        places = PLACEHOLDERS.findall(self.request.words)
        keys = [index for index, word in enumerate(places) if word == "KEY"]
        found: dict[State, list[int]] = {}
        for state, index in zip(self.states, keys, strict=True):
            found.setdefault(state, []).extend(it[index] for it in self.numbers(count))
        return found


def declared() -> list[CommandSpec]:
    """Return all commands on keys, but those that no ordinary connection gets an answer to."""
    import_module("eraft.node.commands.dispatch")  # declares them
    return [spec for spec in in_order() if spec.kind in ON_KEYS and spec.name not in ALWAYS_REFUSED]


def named(text: str) -> list[CommandSpec]:
    """Return the commands that match some patterns. A container stands for its subcommands."""
    found: dict[CommandSpec, None] = {}
    for pattern in text.upper().split(","):
        matching = [
            spec for spec in declared() if any(fnmatchcase(it, pattern) for it in _names(spec))
        ]
        if not matching:
            raise argparse.ArgumentTypeError(f"there is no command on keys like {pattern!r}")
        found |= dict.fromkeys(matching)
    return list(found)


def forms_of(spec: CommandSpec) -> list[Form]:
    """Return the forms of a command, the shortest first."""
    lines = (_matched(line) for line in _variants(split(spec.syntax.line)))
    forms = {form.request: form for line in lines if (form := _form(spec, line)).states}
    return list(forms.values())


def _variants(tokens: list[str]) -> Iterator[list[str]]:
    """Yield the first choice for all tokens, and then each other choice for one of them."""
    choices = [list(_choices(token)) for token in tokens]
    usual = [it[0] for it in choices]
    yield [word for part in usual for word in part]
    for index, (_, *others) in enumerate(choices):
        for other in others:
            yield [word for part in (*usual[:index], other, *usual[index + 1 :]) for word in part]


def _choices(token: str) -> Iterator[list[str]]:
    """Yield the words for which a token can stand, without their kinds."""
    if token[0] not in "[<":
        yield [token.partition(":")[0]]
        return
    if token[0] == "[":
        yield []
    inner = token[1:-1].removesuffix(" ...")
    once = [words for choice in split(inner, "|") for words in _variants(split(choice))]
    repeats = inner != token[1:-1]
    if not repeats or names_key(inner) or inner[0].isupper():
        yield from once
    if repeats:
        yield once[0] * -(-LONG // len(once[0]))


def _matched(line: list[str]) -> list[str]:
    """Return a line with one weight, or one id behind STREAMS, for each key."""
    name = "id" if "STREAMS" in line else "weight"
    if name not in line:
        return line
    rest = [word for word in line[line.index(name) :] if word != name]
    return [*line[: line.index(name)], *[name] * line.count("key"), *rest]


def _names(spec: CommandSpec) -> list[str]:
    return [spec.name.decode(), spec.name.decode().partition("|")[0]]


def _scopes(spec: CommandSpec, line: list[str]) -> list[str]:
    """Return the entries of the tables that apply to a form, the most special first."""
    options = [f"{line[0]}:{word}" for word in line[1:] if word.isupper()]
    return [*options, *_names(spec), spec.group, ""]


def _form(spec: CommandSpec, line: list[str]) -> Form:
    scopes = _scopes(spec, line)
    state = next(STATES[scope] for scope in scopes if scope in STATES)
    values = {name: it for scope in scopes[::-1] for name, it in VALUES.get(scope, {}).items()}
    words, states = [], []
    for index, name in enumerate(line):
        if names_key(name):
            states.append(MISSING if name in CREATED else state)
            word = states[-1][-1].words.split()[1]
        elif name == "numkeys":
            word = str(sum(map(names_key, line[index + 1 :])))
        elif name in COUNTED:
            word = str(line.count(COUNTED[name]))
        else:
            word = values.get(name, "1" if name.islower() else name)
            states += [state] * word.split().count("KEY")
            if name in ("field", "member") and name in line[:index]:
                word += str(index)
        words.append(word)
    writes = "readonly" not in spec.flags and spec.kind is not Kind.READ
    return Form(_title(line), Request(" ".join(words), ANY), tuple(states), writes)


def _title(line: list[str]) -> str:
    """Return a line in which long lists are abridged."""
    if len(line) <= LONG:
        return " ".join(line)
    return f"{' '.join(dict.fromkeys(line))} ({len(line) - 1} arguments)"
