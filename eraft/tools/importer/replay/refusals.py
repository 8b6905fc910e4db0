"""The keys that a replay loses if eraft refuses one of the source's writes.

The `Replayer` deletes these keys, so that none stays with a wrong value. It uses `written_keys` for
a write that it refuses itself, and `wrong_keys` after a write has failed in the cluster.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from eraft.quoting import escaped
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import COMMANDS
from eraft.shardkv.errors import CommandError, without_code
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
    # In a command that has subcommands, such as XGROUP, the key follows the subcommand.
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
    why = f" ({escaped(without_code(error))})" if error else ""
    return Reason(f"that {name} has written", f"eraft refuses that form of it{why}")


def wrong_keys(failure: Failure) -> dict[bytes, Reason]:
    """Return the stored keys that may differ from the source's after a batch with failures.

    The commands after a failed one have run too. If one reads a wrong key, its writes are wrong.
    """
    wrong: dict[bytes, Reason] = {}
    first = failure.indexes[0]
    failed = set(failure.indexes)
    for index, args in enumerate(failure.commands[first:], first):
        spec = validation.lookup(args)
        keys = validation.keys_of(spec, args)
        read = wrong if reads_by_pattern(args) else keys
        reason = next((wrong[it] for it in read if it in wrong), None)
        if index in failed:
            reason = reason or reason_for(args, failure.error if index == first else b"")
        # A deleted key is right again. FLUSHDB names no key, and deletes them all.
        elif spec.name in (*DELETIONS, b"FLUSHDB"):
            for key in keys or [*wrong]:
                wrong.pop(key, None)
            continue
        # The cluster has told only the first failure, so this command may have failed too.
        elif not failure.is_complete:
            reason = reason or _UNCERTAIN
        if reason is not None:
            wrong.update({it: reason for it in written_keys(args) if it not in wrong})
    return wrong
