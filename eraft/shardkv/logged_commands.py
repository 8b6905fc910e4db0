"""The numbering of the commands in an entry, for operators who have to skip one.

Commands count from 1 in the order of their execution. A batch, a transaction or an idempotent
request has a number too, which comes before those of the commands in it. Operators write these
numbers into their settings, so the numbering must never change.
"""

from collections.abc import Callable, Collection, Iterator
from itertools import groupby
from typing import Final, NamedTuple

from eraft._impl import apply, resp
from eraft.shardkv.batches import BATCH
from eraft.shardkv.idempotency import ONCE
from eraft.shardkv.replay import REPLAY
from eraft.shardkv.transactions import ERROR, EXEC, EXEC_VALUE

_CONTAINERS: Final = {BATCH: 5, EXEC: 4, EXEC_VALUE: 4, ONCE: 6, REPLAY: 5}
"""The commands whose last argument contains further commands, each with its own argument count."""
_SKIPPED: Final = [ERROR, b"ERR an operator has skipped this command"]
"""The command that replaces a skipped one, and only returns an error. With an idempotency token,
that error is stored in a row, which the digest covers. So the text must never change."""


class Command(NamedTuple):
    """A command of an entry."""

    number: int
    args: list[bytes]
    """The arguments, without the one that contains further commands."""
    within: tuple["Command", ...]
    """The commands around it, the outermost first."""
    start: int
    end: int
    """The command's offsets in the payload, or in the argument that contains it."""
    commands: bytes | None
    """The encoded commands that it contains, None if it is no container."""


def numbered(payload: bytes) -> Iterator[Command]:
    """Yield the commands of an entry; InvariantViolation at the first one that is malformed."""
    return _numbered(payload, apply.COMMANDS_OFFSET, 0, ())


def _numbered(
    commands: bytes, offset: int, number: int, within: tuple[Command, ...]
) -> Iterator[Command]:
    """Yield the commands from `offset` on, and those within them, numbered from `number + 1`."""
    while offset < len(commands):
        args, end = apply.read_command(commands, offset)
        inner = args.pop() if _CONTAINERS.get(args[0]) == len(args) else None
        command = Command(number + 1, args, within, offset, end, inner)
        yield command
        number = command.number
        offset = end
        for part in _numbered(inner, 0, number, (*within, command)) if inner else ():
            yield part
            number = part.number


def number_before(payload: bytes, offset: int) -> int:
    """Return the number of the outermost command that ends at an offset, 0 if none does."""
    return next((it.number for it in numbered(payload) if not it.within and it.end == offset), 0)


def number_at(payload: bytes, skipped: Collection[int], ends: list[int]) -> int | None:
    """Return the number of the command that `ShardStateMachine.failed_at` points to.

    `ends` has the offset behind the failed command, and then that behind each command around it.
    These offsets refer to the payload that the state machine has executed, in which errors replace
    the `skipped` commands. The result is a number in the original payload, None if none fits.
    """
    kept = (it for it in numbered(payload) if not any(by.number in skipped for by in it.within))
    for command, executed in zip(kept, numbered(skip(payload, skipped)), strict=True):
        if [it.end for it in (executed, *reversed(executed.within))] == ends:
            return command.number
    return None


def skip(payload: bytes, numbers: Collection[int]) -> bytes:
    """Return a payload in which errors replace the commands with these numbers."""
    return replace(payload, lambda it: _SKIPPED if it.number in numbers else None)


def replace(payload: bytes, new_args: Callable[[Command], list[bytes] | None]) -> bytes:
    """Return a payload with each command replaced by its `new_args`, unless that is None."""
    changes = [((*it.within, it), args) for it in numbered(payload) if (args := new_args(it))]
    return _replace(payload, changes)


def _replace(commands: bytes, changes: list[tuple[tuple[Command, ...], list[bytes]]]) -> bytes:
    """Apply changes to encoded commands. Each change is a path and the new arguments for its end.

    A path leads from a command in `commands` down to a command within it. The changes are in the
    order of the commands.
    """
    parts = []
    offset = 0
    for command, own in groupby(changes, lambda it: it[0][0]):
        inner = [(path[1:], args) for path, args in own]
        path, args = inner[0]
        # If the path goes on, the changes are within this command. Otherwise it is replaced whole.
        if path and command.commands is not None:
            args = [*command.args, _replace(command.commands, inner)]
        parts += [commands[offset : command.start], resp.encode_command(args)]
        offset = command.end
    return b"".join([*parts, commands[offset:]])
