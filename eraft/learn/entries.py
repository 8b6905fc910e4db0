"""The log entries of a lesson, and the short labels under which the page shows them.

The entries have the same format as those of a real cluster. A label is `x=1` for a write, and `+4
+5` for a change of the voters.
"""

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
    # The argument is the entry's timestamp, which a lesson does not need.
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
    """Return `x=1` for a write, and the name in lower case for any other command."""
    names = []
    offset = apply.COMMANDS_OFFSET
    while offset < len(payload):
        (name, *args), offset = apply.read_command(payload, offset)
        names.append(b"=".join(args) if name == b"SET" else name.removeprefix(b"_").lower())
    # In a move, the internal command _CHUNK precedes the copied rows. Name it only if it is alone.
    return b" ".join([it for it in names if it != b"chunk"] or names).decode()


def text_of(log: EntryLog, index: int) -> str:
    """Return the label of an entry with commands, and "" for any other entry."""
    return name_of(log.payload(index)) if log.kind(index) == EntryKind.COMMANDS else ""


def label_of(log: EntryLog, index: int) -> str:
    """Return the label of any entry. That of a leader's no-op is ""."""
    if log.kind(index) != EntryKind.CONF_CHANGE:
        return text_of(log, index)
    changes = decode(log.payload(index)).changes
    signs = {ChangeKind.ADD_VOTER: "+", ChangeKind.ADD_LEARNER: "-"}
    return " ".join(f"{signs[it.kind]}{it.replica_id}" for it in changes) or LEAVE
