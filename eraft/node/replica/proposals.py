"""The proposals of a replica, and their outcomes.

A proposal is an entry that this replica has appended as leader, together with its waiters. A waiter
stands for `count` consecutive commands of the entry, and gets their replies. The pending reply of a
client is such a waiter. A proposal ends in one of three ways:

- Its entry is applied, and `applying.py` resolves the waiters.
- Another leader's entry is committed at its index. The waiters get NOT_APPLIED, and may safely
  repeat their writes.
- A deadline passes, a snapshot covers the index, or the replica retires. The waiters get
  OUTCOME_UNKNOWN.

`postponed` adds the patience of a waiter's client to its deadline.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeAlias

from eraft import limits
from eraft._impl import resp
from eraft._shared import pending_replies
from eraft.errors import NotApplied, OutcomeUnknown, RequestError
from eraft.node.session.patience import postponed

CLUSTER_DOWN = resp.ReplyError(b"CLUSTERDOWN The cluster is down")
OUTCOME_UNKNOWN = resp.ReplyError(b"TIMEOUT outcome unknown")
NOT_APPLIED = resp.ReplyError(b"TRYAGAIN The write was not executed, the leader has changed")

NEVER = float("inf")

PROPOSED_S: Final = limits.ANSWER_DEADLINE_S - limits.HOLD_NO_LEADER_S
"""A command is proposed only if it has at least this long until its deadline. Otherwise it is
refused."""

Waiter: TypeAlias = pending_replies.Waiter


class Proposer:
    """Batches the writes of clients into entries, for the kinds of replicas that have clients."""

    def is_waiting(self) -> bool:
        """Return whether there is something for the next entry."""
        raise NotImplementedError

    def lingers(self) -> bool:
        """Return whether the next entry lingers for more commands."""
        raise NotImplementedError

    def propose(self) -> None:
        """Make the next entry."""
        raise NotImplementedError


class Proposal:
    """An entry that this replica proposed, until an entry is committed at its index.

    No waiter has a deadline before `deadline_s`.
    """

    def __init__(
        self, index: int, term: int, size_bytes: int, proposed_s: float, waiters: Sequence[Waiter]
    ) -> None:
        self.index = index
        self.term = term
        self.size_bytes = size_bytes
        self.proposed_s = proposed_s
        self.deadline_s = proposed_s + PROPOSED_S
        self.waiters = waiters

    def resolve(self, replies: list[Any]) -> None:
        """Hand each waiter its replies."""
        pending_replies.resolve_all(self.waiters, replies)


class Proposals:
    """The proposals of one replica that are not decided yet, and their outcomes."""

    def __init__(self) -> None:
        self.pending: deque[Proposal] = deque()
        """The proposals of the present leadership, in the order of their indexes."""
        self.pending_bytes = 0
        self.deposed: dict[int, list[Proposal]] = {}
        """By index: the proposals of earlier leaderships, and those from `put_back`."""

    def add(
        self, index: int, term: int, size_bytes: int, waiters: Sequence[Waiter], now_s: float
    ) -> None:
        """Remember the waiters of an entry that the replica has appended."""
        # A larger entry counts only with the usual size, because such entries have their own limit.
        size_bytes = min(size_bytes, limits.ENTRY_TARGET_BYTES)
        self.pending.append(Proposal(index, term, size_bytes, now_s, waiters))
        self.pending_bytes += size_bytes

    def take(self, index: int, term: int) -> Proposal | None:
        """Take out the proposal that became this entry, and fail any others with its index.

        An old proposal can have the same index as a new one, or a higher index. That happens if its
        entry was overwritten, and no entry is committed there yet.
        """
        found = None
        if self.pending:
            first = self.pending[0]
            if first.index == index:
                found = self.pending.popleft()
                self.pending_bytes -= first.size_bytes
        if self.deposed:
            for proposal in self.deposed.pop(index, ()):
                if proposal.term == term:
                    found = proposal
                else:
                    _fail(proposal, NOT_APPLIED)
        return found

    def __bool__(self) -> bool:
        return bool(self.pending or self.deposed)

    def put_back(self, proposal: Proposal) -> None:
        """Keep a proposal that `take` took out, as its entry is applied only in part."""
        self.deposed.setdefault(proposal.index, []).append(proposal)

    def depose(self) -> None:
        """Called when the replica ceases to lead. Its pending entries may still be committed."""
        for proposal in self.pending:
            if proposal.waiters:
                self.deposed.setdefault(proposal.index, []).append(proposal)
        self.pending.clear()
        self.pending_bytes = 0

    def expire(self, now_s: float) -> None:
        """Answer the waiters whose deadline has passed."""
        for proposal in self.pending:
            if proposal.deadline_s <= now_s:
                _expire(proposal, now_s)
        if not self.deposed:
            return
        for index, deposed in list(self.deposed.items()):
            for proposal in deposed:
                if proposal.deadline_s <= now_s:
                    _expire(proposal, now_s)
            deposed[:] = [it for it in deposed if it.waiters]
            if not deposed:
                del self.deposed[index]

    def refuse_before(self, applied_term: int) -> None:
        """Fail the proposals whose term is older than that of the last applied entry.

        Terms never decrease along a log, so these proposals can no longer be committed. In an idle
        group, their patient clients would otherwise wait long for an entry at their index.
        """
        for index, deposed in sorted(self.deposed.items()):
            for proposal in deposed:
                if proposal.term < applied_term:
                    _fail(proposal, NOT_APPLIED)
            deposed[:] = [it for it in deposed if it.term >= applied_term]
            if not deposed:
                del self.deposed[index]

    def give_up(self, index: float = NEVER) -> None:
        """Answer the proposals up to `index`, by default all, that their outcome is unknown."""
        while self.pending and self.pending[0].index <= index:
            proposal = self.pending.popleft()
            self.pending_bytes -= proposal.size_bytes
            _fail(proposal, OUTCOME_UNKNOWN)
        for skipped in [it for it in self.deposed if it <= index]:
            for proposal in self.deposed.pop(skipped):
                _fail(proposal, OUTCOME_UNKNOWN)


def _fail(proposal: Proposal, error: resp.ReplyError) -> None:
    """Answer all waiters with this error."""
    for waiter in proposal.waiters:
        waiter.fail(error)


def _expire(proposal: Proposal, now_s: float) -> None:
    """Tell the waiters whose deadline has passed that the outcome is not known."""
    deadlines = []
    for waiter in proposal.waiters:
        if postponed(waiter, waiter.deadline_s) <= now_s:
            waiter.fail(OUTCOME_UNKNOWN)
        else:
            deadlines.append(waiter.deadline_s)
    if not deadlines:
        proposal.waiters = ()
    proposal.deadline_s = min(deadlines, default=NEVER)


class OneReply:
    """The waiter for an entry with a single reply. For a change of members, that reply is None."""

    __slots__ = ("_on_error", "_on_reply", "count", "deadline_s")

    def __init__(
        self,
        on_reply: Callable[[Any], None],
        on_error: Callable[[RequestError], None],
        now_s: float,
    ) -> None:
        self.count = 1
        self.deadline_s = now_s + limits.ANSWER_DEADLINE_S
        self._on_reply = on_reply
        self._on_error = on_error

    def resolve(self, replies: list[Any], start: int) -> None:
        self._on_reply(replies[start])

    def fail(self, error: resp.ReplyError) -> None:
        if error is NOT_APPLIED:
            self._on_error(NotApplied("another leader's entry took its place"))
        else:
            self._on_error(OutcomeUnknown("the entry may or may not take effect"))
