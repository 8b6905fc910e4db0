"""The entries of a lesson. They have the form of a cluster's, and a short name for people."""

from collections.abc import Sequence

from eraft import limits
from eraft._impl import apply, resp
from eraft.raft import EntryLog
from eraft.raft.confchange import Change, ChangeKind, ConfChange, decode
from eraft.types import ConfState, EntryKind

LEAVE = "leave"
"""The name of the entry that ends a joint configuration."""
NO_OP = "no-op"
"""The paper's name for the empty entry with which each leader begins."""


def entry_of(*commands: Sequence[bytes]) -> bytes:
    """Return the payload of an entry with these commands."""
    batch = resp.WriteBatch(b"", limits.ENTRY_TARGET_BYTES)
    for command in commands:
        batch.add(command)
    return batch.take(0)


def write_of(text: str) -> bytes:
    """Return the entry by which a client writes `x=1`, for example."""
    name, _, value = text.encode().partition(b"=")
    return entry_of([b"SET", name, value])


def change_of(conf: ConfState, voters: Sequence[int]) -> ConfChange:
    """Return the change after which these nodes vote, and all others are learners."""
    kinds = {True: ChangeKind.ADD_VOTER, False: ChangeKind.ADD_LEARNER}
    return ConfChange(
        tuple(Change(kinds[it in voters], it) for it in sorted({*voters} ^ {*conf.voters}))
    )


def name_of(payload: bytes) -> str:
    """Return `x=1` for a write, and for other commands what they do."""
    names, offset = [], apply.COMMANDS_OFFSET
    while offset < len(payload):
        (name, *args), offset = apply.read_command(payload, offset)
        names.append(b"=".join(args) if name == b"SET" else name.removeprefix(b"_").lower())
    # A chunk only wraps the rows that follow it.
    return b" ".join([it for it in names if it != b"chunk"] or names).decode()


def text_of(log: EntryLog, index: int) -> str:
    """Return what a client has written with an entry, nothing for other entries."""
    return name_of(log.payload(index)) if log.kind(index) == EntryKind.COMMANDS else ""


def label_of(log: EntryLog, index: int) -> str:
    """Return the short name of any entry, nothing for the first one of a leader."""
    if log.kind(index) != EntryKind.CONF_CHANGE:
        return text_of(log, index)
    changes = decode(log.payload(index)).changes
    signs = {ChangeKind.ADD_VOTER: "+", ChangeKind.ADD_LEARNER: "-"}
    return " ".join(f"{signs[it.kind]}{it.replica_id}" for it in changes) or LEAVE
