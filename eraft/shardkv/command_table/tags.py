"""Adding and removing the tag of a database on the keys of an admitted command.

In standalone mode, key `k` of database 3 is stored as `{db3}k`. The node adds that tag before it
relays a command, and removes it where the client's own keys count, as in the slow log.
The keys of a script stay as they are: it gets the client's names, and its calls get the tag.
"""

from typing import Any

from eraft.shardkv.command_table.specs import CommandSpec, Kind


class _Argument(bytes):
    """An argument that knows its position. Equality could not tell a key from an equal value."""

    position: int


def add(spec: CommandSpec, args: list[bytes], tag: bytes) -> list[bytes]:
    """Return the command with the tag on each of its keys."""
    # Admission has turned a FLUSHDB into a FLUSHALL. In a database, its own name counts again.
    if spec.kind is Kind.KEYSPACE and "write" in spec.flags:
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
    # The positions of these keys depend on other arguments, and `syntax.keys` returns only the keys
    # themselves. So give it arguments that know their positions.
    placed: list[Any] = [*map(_Argument, args)]
    for position, arg in enumerate(placed):
        arg.position = position
    keys: list[Any] = syntax.keys(placed)
    return frozenset(key.position for key in keys)
