"""The reasons for which a replica changes its role, or refuses a peer's request.

The core reports them in `Ready.role_changes` and `Ready.refusals`. So a node's log and the lessons
of `eraft learn` can explain an event without guessing. No rule of Raft depends on them.
"""

from dataclasses import dataclass
from enum import Enum, StrEnum


class Cause(StrEnum):
    """Why a replica's role, term or leader has changed, in words for people."""

    NO_LEADER = "heard from no leader"
    NO_QUORUM = "heard from no quorum"
    NEWER_TERM = "another replica has a newer term"
    LEADER = "heard from the leader"
    PRE_VOTE = "asks for pre-votes"
    VOTE = "asks for votes"
    TAKES_OVER = "takes over from its leader"
    WON = "won the election"
    LOST = "lost the election"
    MEMBERS = "the configuration has changed"
    NO_VOTER = "is no longer a voter"
    CHANGE_FIRST = "has to apply a configuration change first"
    SNAPSHOT = "installs a snapshot"


class Reason(Enum):
    """Why a replica has refused something, or a leader does not commit it yet."""

    HAS_VOTED = "it has voted for another replica in this term"
    HEARS_LEADER = "it hears from a leader"
    PROMISED = "a leader may still have a lease"
    LOG_BEHIND = "the other log lacks entries"
    OLD_TERM = "there is a newer term"
    ENTRY_MISSING = "it lacks the entry before"
    ENTRY_DIFFERS = "it has another entry before"
    EARLIER_TERM = "a majority has it, but it is of an earlier term"


@dataclass(slots=True, frozen=True)
class Refusal:
    """A request that a replica has refused, or an entry that a leader does not commit yet."""

    peer: int
    """The sender of the request. It is 0 for EARLIER_TERM, which refuses no request."""
    why: Reason
    term: int
    """The term of the entry, or of the message if the reason is about no entry."""
    index: int = 0
    """The entry in question, 0 for none. For LOG_BEHIND, it is the last one of the peer's log."""
