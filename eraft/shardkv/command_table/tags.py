"""The tag of a database on the keys of an admitted command.

The keys of a script stay as they are: it gets the client's names, and its calls get the tag.
"""

from typing import Any

from eraft.shardkv.command_table.specs import CommandSpec, Kind


class _Argument(bytes):
    """An argument that knows its position: a value may be equal to a key."""

    position: int


def add(spec: CommandSpec, args: list[bytes], tag: bytes) -> list[bytes]:
    """Return the command on the stored keys."""
    if spec.kind is Kind.KEYSPACE and "write" in spec.flags:  # admission makes it a FLUSHALL
        return [spec.name]
    args = args.copy()
    for index in key_indexes(spec, args):
        args[index] = tag + args[index]
    return args


def remove(spec: CommandSpec, args: list[bytes], tag: bytes) -> list[bytes]:
    """Return the command as the client has sent it."""
    args = args.copy()
    for index in key_indexes(spec, args):
        args[index] = args[index].removeprefix(tag)
    return args


def key_indexes(spec: CommandSpec, args: list[bytes]) -> range | frozenset[int]:
    """Return where the keys of a command are, in any order."""
    syntax = spec.syntax
    if spec.kind is Kind.SCRIPT or not syntax.has_keys:
        return range(0)
    if not syntax.movable_keys:
        first, last, step = syntax.key_range
        return range(len(args))[first : last + 1 or None : step]
    placed: list[Any] = [*map(_Argument, args)]
    for position, arg in enumerate(placed):
        arg.position = position
    keys: list[Any] = syntax.keys(placed)
    return frozenset(key.position for key in keys)
