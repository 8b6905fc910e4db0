"""Validation of a client's command before it is routed: its name, its arguments and its bucket.

The node calls `lookup` and then `admit` for each command on the slow path, so only well-formed
commands reach the log. Errors that depend on values, or on the entry's time, arise only when the
command is applied. All errors use Redis's words.
"""

from collections.abc import Iterator
from itertools import chain, repeat

from eraft import limits
from eraft._impl import hashing, resp
from eraft.shardkv import handlers, internal_errors
from eraft.shardkv.command_table.grammar import TOO_FEW_KEYS
from eraft.shardkv.command_table.missing_commands import WAY_OUT
from eraft.shardkv.command_table.specs import ALL_COMMANDS, COMMANDS, CommandSpec, KeyUse, Kind
from eraft.shardkv.errors import (
    VALUE_TOO_LARGE,
    CommandError,
    error,
    limit_error,
    not_yet,
    printable,
    to_int,
    wrong_arity,
)
from eraft.types import PROTOCOL

# `handlers` is imported for its effect: it declares the commands on keys.
__all__ = [
    "CROSSSLOT",
    "CommandError",
    "admit",
    "bucket_of_command",
    "check_arguments",
    "check_bucket",
    "check_keys",
    "count_script_keys",
    "handlers",
    "keys_of",
    "keys_with_use",
    "lookup",
]

# The members of an enum are slow to look up.
_KEYSPACE = Kind.KEYSPACE
_SCRIPT = Kind.SCRIPT
_WRITE = Kind.WRITE
_SCRIPT_KEYS = 3
"""Where the keys of a script begin."""
_NEGATIVE = error(b"Number of keys can't be negative")
_SHOWN_CHARS = 128
_MISSING = b"Not in eraft: %b"
CROSSSLOT = resp.ReplyError(b"CROSSSLOT Keys in request don't hash to the same slot")
_KEY_TOO_LARGE = limit_error(b"key exceeds maximum allowed size (%d)" % limits.KEY_SIZE_BYTES)
_TOO_MANY_KEYS = limit_error(b"more keys than one command may have (%d)" % limits.COMMAND_KEYS)
_TOO_MANY_ARGS = limit_error(
    b"more arguments than this command may have (%d)" % limits.SERVER_COMMAND_ARGS
)


def lookup(args: list[bytes], protocol: int = PROTOCOL) -> CommandSpec:
    """Return the specification of the command or, in a container, of its subcommand.

    Args:
        args: The command as sent, at least its name.
        protocol: The version that the cluster uses. A replica of an older program could not execute
            a write that is newer.

    Raises:
        CommandError: there is no such (sub)command, or it has the wrong number of arguments.
    """
    spec = COMMANDS.get(args[0].upper())
    if spec is None:
        raise CommandError(unknown(args))
    if len(args) > 1 and spec.contains:
        subcommand = ALL_COMMANDS.get(spec.name + b"|" + args[1].upper())
        if subcommand is None:
            text = printable(args[1], _SHOWN_CHARS)
            way_out = WAY_OUT.get(spec.name + b"|" + args[1].upper())
            hint = b"Try %b HELP." % spec.name if way_out is None else _MISSING % way_out
            raise CommandError(error(b"unknown subcommand '%b'. %b" % (text, hint)))
        spec = subcommand
    if spec.protocol > protocol:
        raise CommandError(not_yet(b"'%b'" % spec.name.lower()))
    if not spec.accepts(len(args)):
        raise CommandError(wrong_arity(spec.name), spec.name)
    if len(args) > limits.SERVER_COMMAND_ARGS and spec.kind is Kind.LOCAL:
        raise CommandError(_TOO_MANY_ARGS, spec.name)
    if spec.check_protocol is not None:
        spec.check_protocol(args, protocol)
    return spec


def admit(spec: CommandSpec, args: list[bytes], tag: bytes = b"") -> list[bytes]:
    """Check a command that `lookup` found, and return it as it is logged or executed.

    The result begins with a name in upper case, which may be another one: FLUSHDB becomes FLUSHALL,
    and a subcommand on the key space gets its full name. `tag` is that of the client's database,
    if it has one; `tags.add` puts it on the keys.

    Raises:
        CommandError: it is not well-formed or too large, or its keys are in several buckets.
    """
    check_keys(spec, args, tag)
    return check_arguments(spec, args)


def check_keys(spec: CommandSpec, args: list[bytes], tag: bytes = b"") -> None:
    """Raise CommandError if the command is too large, or its keys are in several buckets."""
    try:
        keys = keys_of(spec, args)
    except internal_errors.BUGS as bug:
        raise CommandError(internal_errors.report(spec.name, bug)) from None
    if keys:
        check_key_list(keys, tag)
        if spec.kind is _WRITE and max(map(len, args)) > limits.LARGEST_VALUE_BYTES:
            raise CommandError(VALUE_TOO_LARGE)


def check_arguments(spec: CommandSpec, args: list[bytes]) -> list[bytes]:
    """Do the rest of `admit`. In a transaction, an error here fails only this command."""
    try:
        if spec.check is not None:
            spec.check(args)
        # The result is dropped: this call is only there to raise errors of syntax.
        spec.syntax.read(args)
    except internal_errors.BUGS as bug:
        raise CommandError(internal_errors.report(spec.name, bug)) from None
    if spec.kind is _KEYSPACE and "write" in spec.flags:
        # This is a flush. Its declared function returns the command to be logged.
        logged: list[bytes] = spec.function()
        return logged
    return args if args[0] == spec.name else [spec.name, *args[1:]]


def keys_of(spec: CommandSpec, args: list[bytes]) -> list[bytes]:
    """Return the keys of a command, in order, each as often as it is named."""
    if spec.kind is _SCRIPT:
        return args[_SCRIPT_KEYS : _SCRIPT_KEYS + count_script_keys(args)]
    return spec.syntax.keys(args)


def keys_with_use(spec: CommandSpec, args: list[bytes]) -> Iterator[tuple[bytes, KeyUse]]:
    """Return the keys of a command as `keys_of` does, each with the effect on it."""
    first, others = spec.uses_of_keys(args)
    return zip(keys_of(spec, args), chain((first,), repeat(others)), strict=False)


def count_script_keys(args: list[bytes]) -> int:
    """Return the number of keys that a command gives to its script.

    Raises:
        CommandError: it is no integer, is negative, or exceeds the number of arguments.
    """
    count = to_int(args[_SCRIPT_KEYS - 1])
    if count > len(args) - _SCRIPT_KEYS:
        raise CommandError(TOO_FEW_KEYS)
    if count < 0:
        raise CommandError(_NEGATIVE)
    return count


def bucket_of_command(spec: CommandSpec, args: list[bytes]) -> int:
    """Return the bucket of an admitted command that has keys."""
    return hashing.bucket_of(spec.key_of(args))


def unknown(args: list[bytes]) -> resp.ReplyError:
    """Return the error for a command that does not exist."""
    if (way_out := WAY_OUT.get(args[0].upper())) is not None:
        return error(b"unknown command '%b'. %b" % (args[0], _MISSING % way_out))
    shown = b""
    for arg in args[1:]:
        if len(shown) >= _SHOWN_CHARS:
            break
        shown += b"'%b' " % printable(arg, _SHOWN_CHARS - len(shown))
    name = printable(args[0], _SHOWN_CHARS)
    return error(b"unknown command '%b', with args beginning with: %b" % (name, shown))


def check_key_list(keys: list[bytes], tag: bytes = b"") -> None:
    """Raise CommandError if the keys are too many or too long, or in several buckets."""
    if len(keys) > limits.COMMAND_KEYS:
        raise CommandError(_TOO_MANY_KEYS)
    if len(tag) + max(map(len, keys)) > limits.KEY_SIZE_BYTES:
        raise CommandError(_KEY_TOO_LARGE)
    # With a tag, all keys are in the one bucket of their database.
    if len(keys) > 1 and not tag:
        check_bucket(keys)


def check_bucket(keys: list[bytes]) -> None:
    """Raise CommandError if the keys are in several buckets."""
    buckets = hashing.buckets_of(keys)
    if buckets.count(buckets[0]) != len(buckets):
        raise CommandError(CROSSSLOT)
