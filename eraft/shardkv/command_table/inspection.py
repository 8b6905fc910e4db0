"""Inspectors, which bring commands onto the fast path whose syntax the parser cannot check.

The compiled parser, and the scanner of relayed batches, call a command's *inspector* with its
arguments. The inspector checks them by the declaration, finds the keys, and returns a `FastSyntax`
for just this call. From there on, the call is a fast-path command like any other.

A write passes only if it is certain to be cheap when its keys are small, so no argument may decide
its work. For any other call, the inspector returns None. That call takes the slow path, which makes
the error replies and estimates costs from the rows.

The fields of a declaration, `spec`, are explained in `specs.py`. A script also uses inspectors for
its calls (`in_script`). It executes them at once, so their cost does not matter here.
"""

from collections.abc import Collection, Mapping
from functools import lru_cache, partial
from typing import Final

from eraft import limits
from eraft.fast_syntax import FastSyntax, Inspector, ReplyShape
from eraft.shardkv import internal_errors
from eraft.shardkv.command_table import tags
from eraft.shardkv.command_table.specs import ALL_COMMANDS, CommandSpec, Kind
from eraft.shardkv.errors import CommandError
from eraft.types import PROTOCOL

INSPECTED_ELEMENTS: Final = 4
"""An inspected write takes at most this many elements, or this many whole keys. Each reserves room
for the largest small value. With more, a pipeline would need more entries than on the slow path."""
# An inspected write may extend a value to this size, which keeps its row small.
INSPECTED_REACH_BYTES: Final = limits.CACHED_ROW_BYTES // 2
# This many parser tables are cached. Most users have the same commands, and share one.
CACHED_TABLES: Final = 64
CACHED_SYNTAXES: Final = 1024
_FAILURES: Final = (CommandError, *internal_errors.BUGS)
_READ: Final = Kind.READ


@lru_cache(CACHED_TABLES)
def inspectors(
    names: frozenset[bytes] | None = None, protocol: int = PROTOCOL
) -> Mapping[bytes, Inspector]:
    """Return the inspectors of the named commands, or of all, by the command's first word."""
    found: dict[bytes, Inspector] = {}
    containers: dict[bytes, dict[bytes, CommandSpec]] = {}
    for name, spec in ALL_COMMANDS.items():
        if (names is None or name in names) and spec.is_whole_in(protocol) and _may_pass(spec):
            container, _, subcommand = name.partition(b"|")
            if subcommand:
                containers.setdefault(container, {})[subcommand] = spec
            else:
                found[name] = partial(_inspect_unless_blocking if _blocks(spec) else _inspect, spec)
    return found | {name: partial(_inspect_subcommand, it) for name, it in containers.items()}


def _blocks(spec: CommandSpec) -> bool:
    return "blocking" in spec.flags


def _may_pass(spec: CommandSpec) -> bool:
    """Return whether any call of a command can take the fast path."""
    # WATCH is declared as a read, but its result changes the state of the connection.
    if spec.name == b"WATCH":
        return False
    # XREAD and XREADGROUP block only with the option BLOCK. The other blocking commands never pass.
    if _blocks(spec) and "[BLOCK " not in spec.syntax.line:
        return False
    return spec.kind is _READ or (spec.kind is Kind.WRITE and spec.work is None)


def _inspect_subcommand(
    specs: Mapping[bytes, CommandSpec], args: list[bytes], in_script: bool = False
) -> FastSyntax | None:
    spec = specs.get(args[1].upper()) if len(args) > 1 else None
    return None if spec is None else _inspect(spec, args, in_script)


def _inspect_unless_blocking(
    spec: CommandSpec, args: list[bytes], in_script: bool = False
) -> FastSyntax | None:
    return None if b"BLOCK" in map(bytes.upper, args) else _inspect(spec, args, in_script)


def _inspect(spec: CommandSpec, args: list[bytes], in_script: bool = False) -> FastSyntax | None:
    if not spec.accepts(len(args)) or (in_script and ("noscript" in spec.flags or spec.fills_key)):
        return None
    try:
        if spec.check is not None:
            spec.check(args)
        values, _ = spec.syntax.read(args)
        keys = tags.key_indexes(spec, args)
        if spec.key_patterns is not None and spec.key_patterns(args):  # these need authorization
            return None
        if spec.kind is _READ or in_script:
            return _syntax(spec, len(args), keys, False, 1)
        copies = spec.copies_value(args)
        count = 1 if spec.elements is None else spec.elements(args) * len(keys)
        if spec.reaches is not None and spec.reaches(*values) > INSPECTED_REACH_BYTES:
            return None
    except _FAILURES:
        return None
    # A write that takes a few values or elements is cheap if those are small. Any other write may
    # take its keys `whole`, and is cheap only if there are few keys, and these have no pages.
    copies_several = copies and len(keys) > 1 and spec.elements is None
    if not (spec.fills_key or copies_several) and 0 < count <= INSPECTED_ELEMENTS:
        return _syntax(spec, len(args), keys, copies, count)
    if len(keys) > INSPECTED_ELEMENTS:
        return None
    return _syntax(spec, len(args), keys, True, len(keys), whole=True)


@lru_cache(CACHED_SYNTAXES)
def _syntax(
    spec: CommandSpec,
    length: int,
    keys: Collection[int],
    copies: bool,
    values: int,
    whole: bool = False,
) -> FastSyntax:
    """Return the syntax of a call with `length` arguments, whose keys are at the indexes `keys`.

    `values` is the number of values or elements for which its reply needs room.
    """
    kinds = b"".join(b"k" if index in keys else b"v" for index in range(1, length))
    shape = ReplyShape.CALL if spec.kind is _READ else 0
    returns = spec.elements is not None or "access" in spec.key_uses[0]
    return FastSyntax(
        spec.name, kinds, form=shape, copies=copies, returns=returns, values=values, whole=whole
    )
