"""The output of a `RaftReplica`: the work for its host, and its status.

The idea is the `Ready` of etcd-io/raft: the replica decides, the host acts, and
the order in which the host may act is part of the data.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from eraft.raft.config import Role
from eraft.raft.reasons import Refusal
from eraft.types import ConfState, HardState, Message


@dataclass(slots=True, frozen=True)
class RoleChange:
    """The replica's role, term and leader after one of them has changed."""

    role: Role
    term: int
    leader_id: int
    """The leader of `term`, 0 while unknown."""
    why: str
    """The reason, for people: a `Cause`, or what the host gave to `RaftReplica.step_down`."""
    was: Role = Role.FOLLOWER
    """The role before."""


@dataclass(slots=True, frozen=True)
class Fetch:
    """A request for entries that a peer needs and that are no longer in memory.

    The host reads entries from `first_index` on from disk, up to `limit_bytes`
    but at least one entry. Then it calls `RaftReplica.on_fetched`, or
    `RaftReplica.on_fetch_failed`. Until then that peer gets no other entries.
    """

    replica_id: int
    first_index: int
    limit_bytes: int


@dataclass(slots=True, frozen=True)
class SnapshotOffer:
    """The leader's offer of a snapshot that is ahead of this replica.

    The host gets the snapshot from `sender` in its own way, and calls
    `RaftReplica.restore`. A later offer replaces an earlier one. The host may
    also continue with the earlier snapshot: its contents are committed,
    whichever leader offered it.
    """

    sender: int
    term: int
    index: int
    """The last entry in the snapshot."""
    log_term: int
    """The term of that entry."""
    metadata: bytes
    """The description of the snapshot by the leader's host; not checked here."""


@dataclass(slots=True, frozen=True)
class Restored:
    """The snapshot that replaces everything that this replica had."""

    index: int
    term: int
    conf: ConfState


@dataclass(slots=True)
class Ready:
    """Everything that one call of `RaftReplica.ready` hands out. Each part is handed out once.

    The host persists Readys in their order. It may send `messages` at any time,
    but `persisted_messages` only once this and all earlier Readys are durable.
    It may apply entries at any time, in order.
    """

    token: int = 0
    """Names what has to be persisted, 0 if there is nothing. Once that, and everything before
    it, is durable, call `RaftReplica.on_persisted(token)`."""

    restored: Restored | None = None
    """To persist first, atomically with `hard_state` and `entries`. It replaces everything that
    the disk has of this replica: the log now begins after `index`, with the state machine of the
    snapshot. Until that is durable, a crash leads back to the old log and state machine, so
    neither may be deleted earlier."""

    hard_state: HardState | None = None
    """To persist, atomically with `entries`. A new term or vote always has a token. A new commit
    index alone has one only if a change of the members is committed; otherwise it comes with the
    next token."""

    first_index: int = 0
    """The index of the first of `entries`. They replace everything that the log on disk has from
    there on, also for a recovery."""

    entries: bytes = b""
    """To persist: the encoded entries."""

    messages: Sequence[Message] = ()
    """To send at any time: they promise nothing that a crash could break. A leader's appends are
    among them, so its own disk works in parallel with its followers (dissertation, 10.2.1)."""

    persisted_messages: Sequence[Message] = ()
    """To send only once everything in this and in earlier Readys is durable: votes, requests for
    votes, acknowledgements of entries. With token 0 they still wait for earlier tokens. If the
    process dies first, they are never sent. (The name is that of raft-rs.)"""

    apply: tuple[int, int] | None = None
    """First and last index of the entries to apply next. They are committed, and durable on this
    replica's own disk. Read them from `RaftReplica.log`, give those of kind CONF_CHANGE to
    `RaftReplica.apply_conf_change`, then call `RaftReplica.on_applied`. Before that call, find the
    pending proposals that were overwritten: if a proposal's index is in this range, but its term
    is not `log.term(index)`, it was not executed and never will be. Until its index is in such a
    range, its outcome is unknown."""

    reads: Sequence[tuple[int, int]] = ()
    """(read id, index): once `index` is applied, the read can be served linearizably."""

    lost_reads: Sequence[int] = ()
    """Read ids that will not be confirmed: this replica no longer leads, its leader has changed, or
    the leader did not answer. It is safe to request a new read index."""

    fetches: Sequence[Fetch] = ()
    """Entries that peers need from this replica's disk."""

    snapshots: Sequence[int] = ()
    """Peers that need a snapshot: the host makes one and calls `RaftReplica.offer_snapshot`."""

    offer: SnapshotOffer | None = None
    """A snapshot that this replica should install."""

    role_changes: Sequence[RoleChange] = ()
    """The changes since the last Ready, oldest first."""

    refusals: Sequence[Refusal] = ()
    """The requests that this replica has refused since the last Ready, oldest first. The host need
    not act on them: they only explain the replica's behaviour to people."""

    @property
    def after(self) -> Sequence[Message]:
        """The name of `persisted_messages` in the first release."""
        return self.persisted_messages


@dataclass(slots=True, frozen=True)
class PeerStatus:
    """The progress of one peer, as its leader knows it."""

    replica_id: int
    match_index: int
    next_index: int
    state: str
    """`probe`, `replicate` or `snapshot`."""
    appends_in_flight: int
    bytes_in_flight: int
    active: bool
    """Whether the peer was heard from since the last check for a quorum."""


@dataclass(slots=True, frozen=True)
class Status:
    """The status of a replica; `dataclasses.asdict` turns it into plain data."""

    gid: int
    replica_id: int
    role: str
    term: int
    vote: int
    leader_id: int
    commit: int
    applied: int
    durable_index: int
    first_index: int
    last_index: int
    log_size_bytes: int
    conf: ConfState
    transferee: int
    """The replica to which leadership is being transferred, 0 for none."""
    peers: tuple[PeerStatus, ...]
    waited_ticks: int = 0
    """The ticks since the election timer was reset, as by a message from the leader."""
    timeout_ticks: int = 0
    """The current election timeout: the replica campaigns once `waited_ticks` reaches it."""
    votes: int = 0
    """How many votes it has got so far in its campaign, its own one included."""
