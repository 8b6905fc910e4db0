"""The tables `READS` and `WRITES`, which map the name of each command on keys to its handler.

A handler reads the arguments by the command's declaration, calls the declared function in
`commands/`, turns exceptions into error replies, and ends the command, which saves its collections.
Entries, reads, transactions and scripts all use these tables. Importing this module also tells
compiled code which declared functions it may call directly.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeAlias

from eraft import features, limits
from eraft._impl import cursor_view, reply_codec, resp, tree
from eraft.shardkv import commands, internal_errors
from eraft.shardkv.command_table.specs import ALL_COMMANDS, CommandSpec, Kind
from eraft.shardkv.errors import REPLY_TOO_LARGE, CommandError, error
from eraft.shardkv.types import string_pieces
from eraft.shardkv.types.budget import Budget
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.roots import notify_changes
from eraft.shardkv.types.value_types import type_of

__all__ = ["READS", "WRITES", "commands"]

Write: TypeAlias = Callable[[Data, list[bytes], bytes], Reply]
"""A write takes the keyspace, its arguments, and the row key of its first key."""
Read: TypeAlias = Callable[[View, list[bytes]], Reply]

_DAMAGED: Final = error(
    b"a key has lost elements, as its group was recovered while the key was moving: delete it"
)


def _execute(spec: CommandSpec, view: View, args: list[bytes], *_: Any) -> Reply:
    """Execute one command, and return its reply, which may be an error.

    Callers also pass a write the row key of its first key. That is ignored here, because
    `syntax.read` makes the row keys of all keys. A row key is the key of a key's row in the store.
    """
    succeeded = False
    digest = view.digest
    try:
        values, options = spec.syntax.read(args, view.prefix)
        reply: Reply = spec.function(view, *values, **options)
        # Only a command that declares `elements` returns elements of collections, as LPOP does.
        if spec.elements is not None and spec.kind is Kind.WRITE and _is_too_large(view, reply):
            return REPLY_TOO_LARGE  # collections change only when their command has succeeded
        succeeded = type(reply) is not resp.ReplyError
        return reply
    except CommandError as refusal:
        return refusal.reply
    except tree.DamagedTree:
        return _DAMAGED
    except internal_errors.BUGS as bug:
        # The command has changed rows already. Half a command must never count as its effect.
        if view.digest != digest:
            raise
        return internal_errors.report(spec.name, bug)
    finally:
        view.end_command(succeeded)


def _is_too_large(view: View, reply: Reply) -> bool:
    """Return whether the reply to a write exceeds its limit.

    The weight overstates the size of most scores, so a heavy reply is also encoded and measured.
    """
    is_weighed = view.protocol >= features.WEIGHED_REPLIES
    is_heavy = is_weighed and reply_codec.weight(reply) > limits.WRITE_REPLY_BYTES
    return is_heavy and len(reply_codec.encode(reply)) > limits.WRITE_REPLY_BYTES


def _of_kind(kind: Kind) -> dict[bytes, Callable[..., Reply]]:
    return {
        name: partial(_execute, spec) for name, spec in ALL_COMMANDS.items() if spec.kind is kind
    }


WRITES: Final[dict[bytes, Write]] = _of_kind(Kind.WRITE)
READS: Final[dict[bytes, Read]] = _of_kind(Kind.READ)


def runs_on_cursor(spec: CommandSpec) -> bool:
    """Return whether compiled code calls the function of a command: see `cursor_view`.

    That lets a command without a compiled handler stay in the compiled loop over an entry. The
    function then gets a *cursor view*, a compiled stand-in for `Data`. It cannot replace a
    collection, copy rows, or read many strings, so the commands that need those are left out.
    """
    if spec.kind not in (Kind.READ, Kind.WRITE) or spec.key_patterns is not None:
        return False
    if spec.fills_key or spec.needs_full_view:
        return False
    if spec.group in ("string", "bitmap", "generic"):
        return spec.first_key == spec.last_key == 1
    return spec.on_collections or spec.name in (b"PFADD", b"PFCOUNT")


# The arguments after the commands and the exceptions are functions that the cursor view needs. It
# lies in a lower layer, and cannot import them.
cursor_view.declare(
    [(it, it.kind is Kind.WRITE) for it in ALL_COMMANDS.values() if runs_on_cursor(it)],
    (CommandError, *internal_errors.BUGS),
    type_of,
    Budget.least,
    notify_changes,
    string_pieces.read,
)
