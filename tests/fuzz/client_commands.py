"""Fast-path commands for fuzz targets, from the node's own command table."""

import re
from functools import lru_cache
from types import ModuleType
from typing import Any, Final

from eraft import limits
from eraft.fast_syntax import KeyPattern
from eraft.shardkv import handlers  # noqa: F401 (declares all commands)
from eraft.shardkv.command_table.fast_commands import fast_path_commands
from eraft.shardkv.command_table.inspection import inspectors
from eraft.shardkv.permissions import _fast_patterns, _key_rule
from tests.hot.parsing import command

_MAX_BYTES: Final = 2 * limits.CHEAP_WRITE_BYTES
_ARGUMENTS: Final = dict(zip(b"kvitobf", b"{a}x value -5 100 7 1 0.25".split(), strict=True))
EXAMPLES = [
    b" ".join([it.name, *(_ARGUMENTS[kind] for kind in it.kinds), *more])
    for it in fast_path_commands()
    for more in (
        [_ARGUMENTS[kind] for kind in it.kinds[len(it.kinds) - it.repeats :]],
        *([option.word, *(_ARGUMENTS[kind] for kind in option.value)] for option in it.options),
    )
]
"""An example of each fast-path command, and of each of its options; then some inspected ones."""
EXAMPLES += (
    b"RPOP {a}x 2;LMPOP 2 {a}x {a}y LEFT COUNT 2;SETBIT {a}x 7 1;SETRANGE {a}x 3 value;"
    b"BITFIELD {a}x INCRBY u8 0 1;XINFO GROUPS {a}x;XGROUP CREATE {a}x g 0 MKSTREAM;"
    b"XREADGROUP GROUP g c COUNT 1 STREAMS {a}x >;XREAD STREAMS {a}x 0;ZUNION 1 {a}x"
).split(b";")


def key_patterns(text: bytes) -> tuple[KeyPattern, ...]:
    """Return the parser's patterns for rules such as `%R~a*b`, which a space separates."""
    rules = [_key_rule(it.decode("latin-1")) for it in text.split(b" ") if b"~" in it]
    return tuple(_fast_patterns(rules))


@lru_cache(64)
def command_table(
    resp: ModuleType, prefixes: tuple[bytes, ...] = (), patterns: tuple[KeyPattern, ...] = ()
) -> Any:
    """Return the table of a user who may call every command on these keys."""
    wrappers = b"MULTI", b"EXEC", b"ERAFT.ONCE"
    return resp.CommandTable(fast_path_commands(), prefixes, wrappers, patterns, inspectors())


def canonical(text: bytes) -> bytes:
    """Return commands in canonical form: `;` separates them, and a space their arguments.

    The first `*N` stands for N bytes, so that a short input can reach the limits of sizes.
    """
    text = re.sub(rb"\*(\d{1,6})", lambda it: b"x" * min(int(it[1]), _MAX_BYTES), text, count=1)
    return b"".join(command(*line.split(b" ")) for line in text.split(b";"))
