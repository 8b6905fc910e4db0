"""Plain data that several layers share: Raft's messages and state, and the addresses of nodes."""

import ipaddress
from dataclasses import dataclass, field
from enum import IntEnum
from typing import NamedTuple

from eraft import fast_syntax

__all__ = [
    "BUCKETS", "METASERVER_GID", "PROTOCOL", "ConfState", "EntryKind", "GroupState", "HardState",
    "Message", "MessageKind", "NodeAddress", "ReplicaAddress", "cluster_name", "is_loopback",
    "is_name", "is_unspecified", "split_address",
]  # fmt: skip

BUCKETS = 16384
METASERVER_GID = 0


PROTOCOL = 8
"""The newest version of formats and protocols that this program knows. A cluster uses what is new
in it only once all nodes know it and an operator has said `eraft upgrade finish`."""


class EntryKind(IntEnum):
    """The kind of a log entry's payload."""

    COMMANDS = 0
    """A batch of commands for the state machine."""
    NOOP = 1
    """The empty first entry of a leader's term."""
    CONF_CHANGE = 2
    """A change of the group's members (see `eraft.raft.confchange`)."""
    CHECK = 3
    """A comparison of the replicas' digests (see `eraft.node.replica.divergence`)."""


class MessageKind(IntEnum):
    """The kinds of Raft messages, and the contents of their fields."""

    PRE_VOTE = 1
    """index, log_term: the candidate's last entry; term: the term it would campaign in."""
    PRE_VOTE_REPLY = 2
    """reject. With reject, commit and log_term: the last entry known to be committed."""
    VOTE = 3
    """index, log_term: the candidate's last entry. hint: not 0 in a leadership transfer, so that
    voters answer although they hear from the leader. It is then the lease stamp that the leader has
    released, or 1 if there is none (see `eraft.raft.lease`)."""
    VOTE_REPLY = 4
    """As PRE_VOTE_REPLY."""
    APPEND = 5
    """index, log_term: the entry before `entries`; commit; context: the round of reads; entries."""
    APPEND_REPLY = 6
    """index: the last entry that matches; commit: the follower's own; context: echoed.
    With reject, index: the index in the rejected APPEND; hint, log_term: the index and
    term where the leader should look next. With reject, index 0 and hint 1 the follower
    has no configuration yet, and needs a snapshot."""
    HEARTBEAT = 7
    """commit: at most the last entry that is known to match; context: the round of reads; hint: the
    leader's lease stamp, 0 for none."""
    HEARTBEAT_REPLY = 8
    """context: echoed; hint: the echoed lease stamp if the replica makes a promise, otherwise 0."""
    TIMEOUT_NOW = 9
    """A leadership transfer: the receiver, which has all entries, campaigns at once. hint: the
    lease stamp that the leader has released, 0 for none."""
    SNAPSHOT = 10
    """index, log_term: the last entry in a snapshot that the leader offers; entries: its
    description by the leader's host. The answer is an APPEND_REPLY, once the snapshot is
    installed or not needed."""
    READ_INDEX = 11
    """context: the follower's number for this request of a read index. A message without a context
    is not for the core. It asks the leader's host to bring the log's clock forward, because a read
    on the follower waits for that."""
    READ_INDEX_REPLY = 12
    """index: the read index; commit: the leader's; context: echoed; reject: the replica does not
    lead."""


@dataclass(slots=True)
class Message:
    """One Raft message between two replicas of a group.

    `entries` is a run of encoded entries (see `_pure.log.entry_log`): the same bytes as in
    the memory of the log and in its records.
    """

    kind: int
    gid: int
    sender: int
    to: int
    term: int
    index: int = 0
    log_term: int = 0
    commit: int = 0
    context: int = 0
    hint: int = 0
    reject: bool = False
    entries: bytes = b""


@dataclass(slots=True, frozen=True)
class HardState:
    """State that a replica must have on disk beside its log; `vote` is a replica id, 0 for none."""

    term: int = 0
    vote: int = 0
    commit: int = 0


@dataclass(slots=True, frozen=True)
class ConfState:
    """The members of a group by replica id (Raft dissertation, chapter 4, as in etcd-io/raft).

    While `outgoing` is not empty, the configuration is joint: every decision
    needs a majority of `voters` and a majority of `outgoing`. Learners receive
    the log and decide nothing. A configuration without members is not known
    yet: the replica is new, and waits for its first snapshot.
    """

    voters: tuple[int, ...] = ()
    """The voters; in a joint configuration the incoming ones."""
    learners: tuple[int, ...] = ()
    outgoing: tuple[int, ...] = ()
    """The voters before the joint configuration, empty if it is not joint."""
    learners_next: tuple[int, ...] = ()
    """Outgoing voters that become learners when the joint configuration is left."""
    auto_leave: bool = False
    """Whether the leader leaves the joint configuration automatically, once it is in effect."""

    @property
    def members(self) -> tuple[int, ...]:
        """All members, each once, in order."""
        return tuple(sorted({*self.voters, *self.learners, *self.outgoing, *self.learners_next}))

    def votes(self, replica_id: int) -> bool:
        """Return whether the replica is a voter, in either half."""
        return replica_id in self.voters or replica_id in self.outgoing


@dataclass(slots=True, frozen=True)
class ReplicaAddress:
    """The node and the store of a replica. The replica's id is issued once, for this store."""

    replica_id: int
    node_id: int
    store_id: str = ""


@dataclass(slots=True, frozen=True)
class NodeAddress:
    """The addresses of a node (host:port), and the store that it is registered with."""

    node_id: int
    store_id: str
    client: str
    """Address for clients without encryption, "" if there is none."""
    peer: str
    admin: str
    client_tls: str = ""
    """Address for clients with TLS, "" if there is none."""
    http: str = ""
    machine: str = ""
    """The machine that it runs on. Replicas of a group belong on different ones."""
    zone: str = ""
    encrypts: bool = False
    """Whether its peer, admin and HTTP ports take TLS."""
    protocol: int = 1
    """The newest version of formats and protocols that it knows."""


def cluster_name(cluster_id: str) -> str:
    """Return the name in a cluster id, without the random suffix that `eraft up` adds."""
    return cluster_id.partition(":")[0]


def split_address(address: str) -> tuple[str, int]:
    """Return host and port of host:port, an IPv6 host without its brackets; ("", 0) for ""."""
    host, _, port = address.rpartition(":")
    return host.removeprefix("[").removesuffix("]"), int(port or 0)


def is_loopback(host: str) -> bool:
    """Return whether only this machine can reach a host. The only such name is `localhost`."""
    return host == "localhost" or _is(host, "is_loopback")


def is_unspecified(host: str) -> bool:
    """Return whether a host stands for all addresses of a machine."""
    return _is(host, "is_unspecified")


def is_name(host: str) -> bool:
    """Return whether a host is given by its name, not by an IP address."""
    return _ip(host) is None


def _is(host: str, kind: str) -> bool:
    """Return whether a host is an IP address with this property of `ipaddress`."""
    ip = _ip(host)
    return ip is not None and bool(getattr(getattr(ip, "ipv4_mapped", None) or ip, kind))


def _ip(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None


@dataclass(slots=True, frozen=True)
class GroupState:
    """The record that creates a replica in the write-ahead log, or replaces its state."""

    gid: int
    replica_id: int
    generation: int
    conf: ConfState
    members: tuple[ReplicaAddress, ...] = field(default=())
    hard_state: HardState = HardState()
    base_index: int = 0
    base_term: int = 0
    quarantined: str = ""
    """Why the replica is quarantined; empty if it is not."""


# Names of earlier releases, kept for the programs that use them

__all__ += [
    "RANGE_LIMIT", "Form", "PlainCommand", "PlainOption", "PlainSyntax", "range_form", "range_of",
]  # fmt: skip

Form = fast_syntax.ReplyShape
PlainOption = fast_syntax.FastOption
PlainSyntax = fast_syntax.FastSyntax
RANGE_LIMIT = fast_syntax.RANGE_LIMIT
range_form = fast_syntax.range_shape
range_of = fast_syntax.range_of


class PlainCommand(NamedTuple):
    """The predecessor of `PlainSyntax`."""

    name: bytes
    """In upper case."""
    args: int
    """The exact number of arguments, with the name."""
    is_write: bool = True
    word_at: int = 0
    """Position of the argument that has to be `word`, in any case; 0 for none."""
    word: bytes = b""
    number_at: int = 0
    """Position of an argument that is a positive number of at most 10 digits; 0 for none."""
