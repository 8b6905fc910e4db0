"""The fast-path commands, which the parser admits by itself, derived from their declarations.

They need no more checks than the kinds of their arguments. A read needs a reply shape, by which
compiled code makes the reply from the row. A write must not cost more than its own size and, if it
copies the old value, that of its one key or of one element. Otherwise the leader has to estimate
its cost. `inspection.py` admits the forms that need more checks.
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
    return "access" in spec.key_uses[0]


def _returns_sum(spec: CommandSpec) -> bool:
    """Return whether a command adds a fraction. Its reply is as long as the old value can be."""
    return any(argument.code == b"f" for argument in spec.syntax.arguments)


@cache
def _is_fast(spec: CommandSpec) -> bool:
    syntax = spec.syntax
    if "blocking" in spec.flags:
        return False
    if spec.first_key != 1 or not syntax.regular or not all(it.code for it in syntax.arguments):
        return False
    if spec.check is not None and not spec.skippable_check:
        return False
    if spec.kind is Kind.READ:
        return spec.shape is not None
    if spec.copies and spec.last_key != 1 and spec.elements is None:  # it copies whole values
        return False
    if spec.elements is not None and (  # it reserves room for one element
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
        # The parser would not see that options name further keys, which need permissions.
        syntax.open
        and (spec.kind is Kind.READ or spec.elements is None)
        and spec.key_patterns is None,
        # The scanner reserves no room for the replies of bounded commands.
        bounded=not _returns_sum(spec) and BOUNDED.get(spec.name, False),
    )


def _option(spec: CommandSpec, option: Option) -> FastOption:
    # A check may refuse that options come together, so the parser then takes only one of them.
    group = option.group if spec.check is None else 0
    copies = isinstance(spec.copies, frozenset) and option.word in spec.copies
    return FastOption(option.word, group, b"".join(it.code for it in option.values), copies)


@cache
def all_commands() -> resp.CommandTable:
    """Return the table of all fast-path commands, on any keys."""
    return resp.CommandTable(fast_path_commands(), inspectors=inspectors())
