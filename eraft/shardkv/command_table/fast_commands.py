"""The table of fast-path commands, derived from their declarations.

The compiled parser admits a fast-path command by itself, without Python. This module decides which
commands qualify, and describes each to the parser as a `FastSyntax`.

A command qualifies if the kinds of its arguments are all that has to be checked. A read also needs
a reply shape, by which compiled code makes the reply from the row. A write must be cheap: it may
cost its own size, plus a copy of its one key's value or of one element. For any other write, the
leader has to estimate the cost. `inspection.py` admits the forms that need more checks.

The fields of a declaration, `spec`, are explained in `specs.py`. In short, `copies` says that a
write reads whole old values, and `elements` that a command returns elements of collections.
`reaches` and `work` say that the arguments decide its cost. The `code` of an argument is its kind
for the parser, and is empty if only Python can check it.
"""

from functools import cache

from eraft._impl import resp
from eraft.fast_syntax import FastOption, FastSyntax
from eraft.shardkv.command_table.bounded import BOUNDED
from eraft.shardkv.command_table.grammar import Option
from eraft.shardkv.command_table.inspection import inspectors
from eraft.shardkv.command_table.specs import CommandSpec, Kind, in_order
from eraft.types import PROTOCOL


@cache
def fast_path_commands(protocol: int = PROTOCOL) -> tuple[FastSyntax, ...]:
    """Return the fast-path commands of a protocol version, once all command groups are imported."""
    return tuple(_syntax(it) for it in in_order() if it.is_whole_in(protocol) and _is_fast(it))


def has_short_reply(spec: CommandSpec, args: list[bytes]) -> bool:
    """Return whether a command is a fast-path write whose reply is never a value."""
    writes = spec.kind is Kind.WRITE and _is_fast(spec) and not _returns_sum(spec)
    return writes and spec.elements is None and not (_returns(spec) and spec.copies_value(args))


def _returns(spec: CommandSpec) -> bool:
    """Return whether the reply of a command tells something of the value of its first key."""
    return "access" in spec.key_uses[0]


def _returns_sum(spec: CommandSpec) -> bool:
    """Return whether a command adds a float. Its reply, the sum, is as long as the value."""
    return any(argument.code == b"f" for argument in spec.syntax.arguments)


@cache
def _is_fast(spec: CommandSpec) -> bool:
    syntax = spec.syntax
    if "blocking" in spec.flags:
        return False
    # The parser needs the key first, and all required arguments at fixed indexes.
    if spec.first_key != 1 or not syntax.regular or not all(it.code for it in syntax.arguments):
        return False
    if spec.check is not None and not spec.skippable_check:
        return False
    if spec.kind is Kind.READ:
        return spec.shape is not None
    # A write on several keys would copy several whole values.
    if spec.copies and spec.last_key != 1 and spec.elements is None:
        return False
    # The fast path reserves room in the reply for only one element. So no argument may change that
    # number, and the shortest form of the command has to return one.
    if spec.elements is not None and (
        syntax.repeated or syntax.options or spec.elements([b""] * abs(spec.arity)) != 1
    ):
        return False
    return spec.kind is Kind.WRITE and spec.reaches is None and spec.work is None


def _syntax(spec: CommandSpec) -> FastSyntax:
    syntax = spec.syntax
    return FastSyntax(
        spec.name,
        b"".join(argument.code for argument in syntax.arguments),
        syntax.repeated,
        tuple(
            _option(spec, option)
            for option in syntax.options.values()
            if len(option.values) <= 1 and all(value.code for value in option.values)
        ),
        spec.shape or 0,
        spec.copies is True or _returns_sum(spec),
        _returns(spec),
        # Whether further arguments may follow unchecked. Not if they can ask a write for more
        # elements, nor if they can name further keys, which need permissions.
        syntax.open
        and (spec.kind is Kind.READ or spec.elements is None)
        and spec.key_patterns is None,
        # The scanner, which admits relayed batches, reserves no room for the replies of bounded
        # commands. A sum of floats can be too long for that.
        bounded=not _returns_sum(spec) and BOUNDED.get(spec.name, False),
    )


def _option(spec: CommandSpec, option: Option) -> FastOption:
    # A `check` may refuse a combination of options. One group for all of them makes the parser
    # admit at most one.
    group = option.group if spec.check is None else 0
    copies = isinstance(spec.copies, frozenset) and option.word in spec.copies
    return FastOption(option.word, group, b"".join(it.code for it in option.values), copies)


@cache
def all_commands() -> resp.CommandTable:
    """Return the table of all fast-path commands, on any keys."""
    return resp.CommandTable(fast_path_commands(), inspectors=inspectors())
