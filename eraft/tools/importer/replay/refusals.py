"""The keys that a write costs if eraft refuses it, before it is sent or when it runs."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from eraft.quoting import escaped
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import COMMANDS
from eraft.shardkv.errors import CommandError
from eraft.tools.failures import CommandFailed
from eraft.tools.importer.left_behind import Reason
from eraft.tools.importer.replay.checkpoints import Failure

DELETIONS: Final = (b"DEL", b"UNLINK")
BY_SNAPSHOT: Final = "start again from a later snapshot; for a file, BGREWRITEAOF makes one"
_UNCERTAIN: Final = Reason(
    "that were written just after a refused write",
    "the cluster does not tell whether they are right before `eraft upgrade finish`",
)


def written_keys(args: list[bytes]) -> list[bytes]:
    """Return the keys that a write changes; of a command that eraft lacks, its first argument."""
    with suppress(CommandError):
        spec = validation.lookup(args)
        return [key for key, use in validation.keys_with_use(spec, args) if "RO" not in use]
    known = COMMANDS.get(args[0].upper())
    return args[2:3] if known is not None and known.contains else args[1:2]


def reads_by_pattern(args: list[bytes]) -> bool:
    """Return whether a write may read keys that it does not name."""
    return args[0].upper() == b"SORT" and any(it.upper() in (b"BY", b"GET") for it in args[2:])


def reason_for(args: list[bytes], error: bytes) -> Reason:
    """Return why the keys of a refused write stay behind. `error` is empty if it is not known."""
    name = escaped(args[0].upper()[:40])
    if args[0].upper() not in COMMANDS:
        if not args[1:]:
            raise CommandFailed(f"the source has run {name}, which eraft lacks: {BY_SNAPSHOT}")
        return Reason(f"that {name} has written", "eraft lacks that command")
    why = f" ({escaped(error.removeprefix(b'ERR '))})" if error else ""
    return Reason(f"that {name} has written", f"eraft refuses that form of it{why}")


def wrong_keys(failure: Failure) -> dict[bytes, Reason]:
    """Return the stored keys that may differ from the source's after a batch with failures.

    The commands behind a failed one have run too, and those that read its keys pass the fault on.
    """
    wrong: dict[bytes, Reason] = {}
    first, failed = failure.indexes[0], set(failure.indexes)
    for index, args in enumerate(failure.commands[first:], first):
        spec = validation.lookup(args)
        keys = validation.keys_of(spec, args)
        read = wrong if reads_by_pattern(args) else keys
        reason = next((wrong[it] for it in read if it in wrong), None)
        if index in failed:
            reason = reason or reason_for(args, failure.error if index == first else b"")
        elif spec.name in (*DELETIONS, b"FLUSHDB"):
            for key in keys or [*wrong]:
                wrong.pop(key, None)
            continue
        elif not failure.is_complete:
            reason = reason or _UNCERTAIN
        if reason is not None:
            wrong.update({it: reason for it in written_keys(args) if it not in wrong})
    return wrong
