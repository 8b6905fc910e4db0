"""What the checks know of groups and disks, independently of the nodes."""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from eraft.node.replica.replica import Replica
from eraft.raft import RaftReplica, Role
from eraft.raft.kinds import CONF_CHANGE
from eraft.storage.write_ahead_log import WriteAheadLog
from eraft.types import ConfState, HardState

_NO_STATE = HardState()
_ENTRY = struct.Struct("<IBQ")


class Violation(AssertionError):
    """A rule does not hold. The message begins with the name of the rule."""


class DocumentedLoss(Exception):
    """A damaged last record was taken for a torn one: the two cannot be told apart."""


def parse_entries(blob: bytes) -> list[tuple[int, int, bytes]]:
    """Return the term, kind and payload of each entry."""
    found = []
    offset = 0
    while offset < len(blob):
        size, kind, term = _ENTRY.unpack_from(blob, offset)
        offset += _ENTRY.size
        found.append((term, kind, bytes(blob[offset : offset + size])))
        offset += size
    return found


@dataclass(slots=True)
class DurableGroup:
    """The durable log and state of one group on one node."""

    hard_state: HardState = _NO_STATE
    base_index: int = 0
    base_term: int = 0
    terms: list[int] = field(default_factory=list)
    """The terms of the entries after the base."""
    generation: int = 0
    """The generation of the rows that the log builds on."""
    replica_id: int = 0
    changes: list[int] = field(default_factory=list)
    """The indexes of the membership changes after the base."""

    @property
    def last_index(self) -> int:
        return self.base_index + len(self.terms)

    def term(self, index: int) -> int:
        """Return the term of an entry, 0 if the log does not have it."""
        position = index - self.base_index - 1
        if position == -1:
            return self.base_term
        return self.terms[position] if 0 <= position < len(self.terms) else 0

    def since(self, index: int) -> list[int]:
        """Return the terms of this entry and of all after it."""
        return [self.term(index), *self.terms[index - self.base_index :]]

    def has(self, index: int, term: int) -> bool:
        """Whether the entry is in the log, or in the state that the log builds on."""
        return index <= self.base_index or self.term(index) == term


NOTHING: Final = DurableGroup()
"""The durable state of a group that was never on the node."""


@dataclass(slots=True)
class History:
    """What is known of one group, over all its replicas."""

    entries: dict[tuple[int, int], tuple[int, int, bytes]] = field(default_factory=dict)
    """(index, term) -> term of the entry before, kind, payload; of every entry ever durable."""
    committed: dict[int, tuple[int, int]] = field(default_factory=dict)
    """index -> the entry's term, and a term in which it was certainly committed."""
    commit: int = 0
    """The highest commit index of any replica."""
    leaders: dict[int, int] = field(default_factory=dict)
    """term -> replica id."""
    confs: dict[int, ConfState] = field(default_factory=dict)
    """applied index -> the configuration of the first replica that had applied up to there."""


class Seen:
    """The state of a replica after its node's last turn."""

    __slots__ = ("change", "conf", "conf_before", "end", "now", "replica")

    def __init__(self, replica: Replica) -> None:
        self.replica = replica
        self.now: tuple[int, int, Role, int] | None = None
        """The term, commit index, role and applied index; None before the first turn."""
        self.conf = self.conf_before = replica.raft.conf
        """The configuration after the turn, and the one before it."""
        self.change = 0
        """The last membership change that it has appended as leader."""
        self.end: object = None
        """The durable index, and the index and term of the last entry. By log matching the last
        entry determines the whole log."""


def entries_of(log: WriteAheadLog, gid: int) -> list[tuple[int, int, bytes]]:
    """Return the term, kind and payload of each entry of a group in a log."""
    group = log.groups[gid]
    found: list[tuple[int, int, bytes]] = []
    while group.base_index + len(found) < group.last_index:
        first = group.base_index + len(found) + 1
        blob, _ = log.read(gid, first, group.last_index, 1 << 30)
        found += parse_entries(blob)
    return found


def recovered(log: WriteAheadLog, gid: int) -> DurableGroup:
    """Return what a log that was just opened has of a group."""
    group = log.groups[gid]
    entries = dict(enumerate(entries_of(log, gid), group.base_index + 1))
    terms = [term for term, _, _ in entries.values()]
    changes = [index for index, (_, kind, _) in entries.items() if kind == CONF_CHANGE]
    base, state = (group.base_index, group.base_term), group.state
    return DurableGroup(group.hard_state, *base, terms, state.generation, state.replica_id, changes)


def change_ahead(raft: RaftReplica) -> bool:
    """Whether a change of the members is committed that the replica has not applied."""
    kinds = map(raft.log.kind, range(raft.applied + 1, raft.commit + 1))
    return CONF_CHANGE in kinds


def is_quorum(conf: ConfState, has: Callable[[int], bool]) -> bool:
    """Whether `has` holds for a majority of the voters, and of both halves of a joint one."""
    return all(2 * sum(map(has, half)) > len(half) for half in (conf.voters, conf.outgoing) if half)
