"""COMMAND and its subcommands, which describe the commands to clients.

The replies are derived from the declarations in the command table (`shardkv/command_table/`), and
have the format of Redis 7. Cluster clients use them to find the keys of a command, and so its node.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from typing import Any

from eraft import limits
from eraft._impl import resp
from eraft.node.commands import argument_docs
from eraft.node.commands.context import Args, ServerContext
from eraft.node.session.session import Session
from eraft.shardkv.command_table.key_positions import MovableKeys
from eraft.shardkv.command_table.specs import (
    ALL_COMMANDS,
    COMMANDS,
    CommandGroup,
    CommandSpec,
    KeyUse,
    Kind,
    in_order,
)
from eraft.shardkv.command_table.validation import keys_with_use
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError
from eraft.shardkv.glob_patterns import Pattern

_command = CommandGroup("server", "connection", flags="loading stale")
_command.help("COMMAND", "5.0.0")
_ANY_ORDER = {"tips": "nondeterministic_output_order"}
_NO_KEYS_FOUND = resp.ReplyError(b"ERR Invalid arguments specified for command")
_TOKEN_ARGS = 3
"""The number of arguments of ERAFT.ONCE before its command."""


def _simple(words: Iterable[str]) -> list[resp.Simple]:
    return [resp.Simple(word.encode()) for word in words]


@cache
def entry(spec: CommandSpec) -> list[Any]:
    """Return the ten fields by which COMMAND describes a command or a subcommand."""
    return [
        spec.name.lower(),
        spec.arity,
        _simple(spec.flags),
        *spec.routing_range,
        _simple(f"@{category}" for category in spec.categories),
        [tip.encode() for tip in spec.tips],
        _key_specs(spec),
        [entry(subcommand) for subcommand in spec.subcommands],
    ]


def _key_specs(spec: CommandSpec) -> list[dict[bytes, Any]]:
    """Return the key specifications of a command: first for its fixed keys, then for movable ones.

    Fixed keys are at known positions. The first one gets a specification of its own if its flags
    differ from those of the others. Movable keys are found by a count or after a keyword.
    """
    first, last, step = spec.routing_range
    # `use` has the flags of the first key, and `others` those of the further keys. The shard
    # channels of a `sharded` command are routed as keys are, but are no keys.
    use, others = (("not_key",), ("not_key",)) if spec.sharded else spec.key_uses
    # The command's effect on its keys depends on its options, as that of SET does on GET.
    if spec.lesser_use:
        use = others = (*use, "variable_flags")
    ranges = [(first, last)] if first else []
    if use != others and first != last:
        ranges = [(first, first), (first + 1, last)]
    # A negative `end` counts from the last argument. Redis wants any other relative to `start`.
    searches = [
        (_step(b"index", index=start), _range(end if end < 0 else end - start, step))
        for start, end in ranges
    ]
    searches += map(_search, spec.syntax.movable_keys)
    uses = [*[use] * (len(searches) - 1), others]
    return [
        {b"flags": _simple(flags), b"begin_search": begin, b"find_keys": find}
        for flags, (begin, find) in zip(uses, searches, strict=False)
    ]


def _search(keys: MovableKeys) -> tuple[dict[bytes, Any], dict[bytes, Any]]:
    """Return where a client begins to search for movable keys, and how it finds them there."""
    match keys.kind:
        case "keynum":
            find = _step(b"keynum", keynumidx=0, firstkey=1, keystep=keys.step)
            return _step(b"index", index=keys.position), find
        case "keyword":
            begin = _step(b"keyword", keyword=keys.keyword.encode(), startfrom=keys.position)
            return begin, _range(-1, 1, keys.lists)
        case "unknown":
            return _step(b"unknown"), _step(b"unknown")


def _range(last: int, step: int, lists: int = 0) -> dict[bytes, Any]:
    return _step(b"range", lastkey=last, keystep=step, limit=lists)


def _step(kind: bytes, **fields: int | bytes) -> dict[bytes, Any]:
    """Return one half of a key specification: its `begin_search`, or its `find_keys`."""
    return {b"type": kind, b"spec": {name.encode(): value for name, value in fields.items()}}


@cache
def _docs(spec: CommandSpec) -> dict[bytes, Any]:
    docs: dict[bytes, Any] = {
        b"summary": spec.summary.encode(),
        b"since": spec.since.encode(),
        b"group": spec.group.encode(),
    }
    syntax = spec.syntax
    arguments = argument_docs.arguments(syntax.line, syntax.skipped, len(_key_specs(spec)))
    if arguments and not spec.contains:
        docs[b"arguments"] = arguments
    if spec.contains:
        docs[b"subcommands"] = {
            subcommand.name.lower(): _docs(subcommand) for subcommand in spec.subcommands
        }
    return docs


def _chosen(names: list[bytes]) -> list[CommandSpec | None]:
    """Return the commands with these names, None for an unknown one; all if there is no name."""
    if names:
        return [ALL_COMMANDS.get(name.upper()) for name in names]
    return [COMMANDS[name] for name in sorted(COMMANDS, key=bytes.lower)]


def _describe(names: list[bytes]) -> list[Any]:
    return [None if spec is None else entry(spec) for spec in _chosen(names)]


@_command.local("COMMAND ...", "2.8.13", "Describes the commands of the server", **_ANY_ORDER)
def _commands(_context: ServerContext, _session: Session, _args: Args) -> Any:
    return _describe([])


@_command.local("COMMAND COUNT", "2.8.13", "Counts the commands")
def _count(_context: ServerContext, _session: Session, _args: Args) -> Any:
    return len(COMMANDS)


@_command.local(
    "COMMAND INFO [command-name [command-name ...]]",
    "2.8.13",
    "Returns arity, flags and key positions of commands",
    **_ANY_ORDER,
)
def _info(_context: ServerContext, _session: Session, args: Args) -> Any:
    return _describe(args[2:])


@_command.local(
    "COMMAND DOCS [command-name [command-name ...]]",
    "7.0.0",
    "Returns descriptions of commands",
    **_ANY_ORDER,
)
def _explain(_context: ServerContext, _session: Session, args: Args) -> Any:
    return {spec.name.lower(): _docs(spec) for spec in _chosen(args[2:]) if spec is not None}


@_command.local(
    "COMMAND LIST [FILTERBY <MODULE module-name|ACLCAT category|PATTERN pattern>]",
    "7.0.0",
    "Returns the names of the commands",
    **_ANY_ORDER,
)
def _list(context: ServerContext, _session: Session, args: Args) -> Any:
    if len(args) == 2:
        return [spec.name.lower() for spec in in_order()]
    if len(args) != 5 or args[2].upper() != b"FILTERBY":
        return SYNTAX_ERROR
    kind = args[3].upper()
    value = args[4].lower()
    if kind == b"MODULE":
        return []
    if kind == b"ACLCAT":
        chosen = [spec for spec in in_order() if value in map(str.encode, spec.categories)]
    elif kind == b"PATTERN":
        if len(value) > limits.PATTERN_SIZE_BYTES:
            return SYNTAX_ERROR
        context.add_work(len(value) * limits.PATTERN_WORK_PER_BYTE)
        matches = Pattern(value).matches
        chosen = [spec for spec in in_order() if matches(spec.name.lower())]
    else:
        return SYNTAX_ERROR
    return [spec.name.lower() for spec in chosen]


def _keys(args: Args) -> list[tuple[bytes, KeyUse]] | resp.ReplyError:
    """Return the keys of the command in `args`, each with its flags."""
    spec = COMMANDS.get(args[0].upper())
    if spec is not None and spec.contains and len(args) > 1:
        spec = ALL_COMMANDS.get(spec.name + b"|" + args[1].upper())
    if spec is None:
        return resp.ReplyError(b"ERR Invalid command specified")
    if not spec.syntax.has_keys and spec.kind is not Kind.SCRIPT:
        return resp.ReplyError(b"ERR The command has no key arguments")
    if not spec.accepts(len(args)):
        return resp.ReplyError(b"ERR Invalid number of arguments specified for command")
    try:
        keys = list(keys_with_use(spec, args))
    except CommandError:
        return [] if "no_mandatory_keys" in spec.flags else _NO_KEYS_FOUND
    if spec.name != b"ERAFT.ONCE" or len(args) == _TOKEN_ARGS:
        return keys
    others = _keys(args[_TOKEN_ARGS:])  # the keys of the command that it executes
    return others if isinstance(others, resp.ReplyError) else keys + others


@_command.local("COMMAND GETKEYS command arg [arg ...]", "2.8.13", "Returns the keys of a command")
def _getkeys(_context: ServerContext, _session: Session, args: Args) -> Any:
    found = _keys(args[2:])
    return found if isinstance(found, resp.ReplyError) else [key for key, _ in found]


@_command.local(
    "COMMAND GETKEYSANDFLAGS command arg [arg ...]",
    "7.0.0",
    "Returns the keys of a command and their use",
)
def _getkeysandflags(_context: ServerContext, _session: Session, args: Args) -> Any:
    found = _keys(args[2:])
    if isinstance(found, resp.ReplyError):
        return found
    return [[key, _simple(use)] for key, use in found]
