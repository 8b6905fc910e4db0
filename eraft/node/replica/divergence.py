"""Detection of divergence between the replicas of a group.

Each replica keeps a digest of everything that its applies changed (see
`ReplicaRows.digest`). Applies are deterministic, so at the same index all
digests are the same, and once two differ they stay different. They are
compared through the log:

1. At intervals the leader proposes an entry of kind CHECK.
2. A replica that applies it notes its digest at that index and reports it to
   the leader that it follows.
3. The leader's next CHECK says which digest a majority had. If two digests
   differ, it proposes that CHECK at once.
4. A replica that applies it and noted another digest is wrong, and quarantined.
   If no digest can have a majority any longer, the entry says so, and every
   replica that applies it is quarantined.

Only applied entries count: it does not matter which leader proposed them, or
whether others were overwritten. A digest that was noted before a restart is
forgotten, and a replica that is down or lags reports nothing: a difference that
was missed shows at the next check.

Each replica has a `DigestChecks`. `Replica.tick` proposes the checks, and `applying.py` applies
them.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Collection
from dataclasses import dataclass
from enum import IntEnum

from eraft import schema
from eraft.errors import Diverged, ProtocolError
from eraft.raft.quorum import VoteResult, vote_result
from eraft.types import ConfState

# An idle group is checked only once in this many intervals.
CHECK_QUIET_INTERVALS = 60
# If digests differ, the leader waits for a missing replica that could still make a majority. After
# this many checks without a verdict, it declares that there is no majority.
DIGEST_DISPUTES = 3
# Little-endian. A check's payload: u8 verdict, u64 index, u32 digest. A
# report's body: u32 gid, u64 replica id, u64 index, u32 digest.
_CHECK = struct.Struct("<BQI")
_REPORT = struct.Struct("<IQQI")


class Verdict(IntEnum):
    """The result of comparing the digests at an index."""

    NONE = 0
    """There is no verdict: this is a leader's first check, or too few replicas have reported."""
    AGREED = 1
    """A majority of the voters had the digest that the check names."""
    NO_MAJORITY = 2
    """No digest has a majority: nobody can tell which state is right."""


@dataclass(slots=True, frozen=True)
class Check:
    """The payload of a CHECK entry: the verdict on an earlier one, at `index`."""

    verdict: Verdict
    index: int
    digest: int

    def encode(self) -> bytes:
        """Return the bytes in the log."""
        return _CHECK.pack(self.verdict, self.index, self.digest)

    @classmethod
    def decode(cls, payload: bytes) -> Check:
        """Return the check in an entry's payload; ProtocolError if the bytes are malformed."""
        try:
            verdict, index, digest = _CHECK.unpack(payload)
            return cls(Verdict(verdict), index, digest)
        except (struct.error, ValueError) as error:
            raise ProtocolError(f"a check entry that no leader made: {error}") from None


@dataclass(slots=True, frozen=True)
class DigestReport:
    """The digest of a replica at the index of a check."""

    gid: int
    replica_id: int
    index: int
    digest: int

    def encode(self) -> bytes:
        """Return the body of a DIGEST frame."""
        return _REPORT.pack(self.gid, self.replica_id, self.index, self.digest)

    @classmethod
    def decode(cls, body: bytes) -> DigestReport:
        """Return the report in a DIGEST frame; ProtocolError if the bytes are malformed."""
        return cls(*schema.unpack(_REPORT, body, "digest report"))


_OWN = re.compile(r"at entry (\d+) .*(?:the digest of its state is|the own one is) ([0-9a-f]{8})\b")


def own_digest(why: str) -> tuple[int, int] | None:
    """Return the entry and the digest for which a replica was quarantined.

    Return None if the reason `why` names no digest. The log stores only the text of `Diverged`, so
    this has to parse it, and that text must not change.
    """
    found = _OWN.search(why)
    return (int(found[1]), int(found[2], 16)) if found else None


class DigestChecks:
    """One replica's part in the checks of its group, as leader and as follower.

    It keeps only the last report of each member.
    """

    def __init__(self, gid: int, replica_id: int, interval_ticks: int) -> None:
        self._gid = gid
        self._replica_id = replica_id
        self._interval_ticks = interval_ticks
        self.noted = DigestReport(gid, replica_id, 0, 0)
        """This replica's digest at the last check since the start, index 0 before the first."""
        self._reports: dict[int, DigestReport] = {}
        # Whether a report has come since `next_check` last compared the digests.
        self._news = False
        self._age_ticks = 0
        # How many checks have found different digests, but no verdict, since the last agreement.
        self._disputes = 0
        # The term in which this replica has proposed a check that is not applied yet; 0 if none.
        self._proposed_term = 0

    # As any replica

    def restart(self) -> None:
        """Forget the noted digest, because a snapshot has replaced the state."""
        self.noted = DigestReport(self._gid, self._replica_id, 0, 0)

    def keep(self, replica_ids: Collection[int]) -> None:
        """Forget the reports of all replicas but these members."""
        for replica_id in [it for it in self._reports if it not in replica_ids]:
            del self._reports[replica_id]

    def tick(self) -> None:
        """Count a tick."""
        self._age_ticks += 1

    def apply(self, index: int, payload: bytes, digest: int) -> DigestReport:
        """Apply a CHECK entry with this replica's `digest`; return the report for the leader.

        Raises:
            Diverged: this replica has to stop. The entry then counts as not applied.
            ProtocolError: the entry is malformed.
        """
        check = Check.decode(payload)
        noted = self.noted
        if check.verdict is Verdict.NO_MAJORITY:
            raise Diverged(
                f"no digest of the replicas' states at entry {check.index} has a majority"
                + (f", the own one is {noted.digest:08x}" if noted.index == check.index else "")
            )
        if (
            check.verdict is Verdict.AGREED
            and check.index == noted.index
            and check.digest != noted.digest
        ):
            raise Diverged(
                f"at entry {check.index} the digest of its state is {noted.digest:08x}, "
                f"the majority of the group has {check.digest:08x}"
            )
        self.noted = DigestReport(self._gid, self._replica_id, index, digest)
        self._age_ticks = 0
        self._proposed_term = 0
        self.on_report(self.noted)
        return self.noted

    # As the leader

    def on_report(self, report: DigestReport) -> None:
        """Called when a member has applied a check, perhaps before this replica has."""
        known = self._reports.get(report.replica_id)
        if known is None or report.index > known.index:
            self._reports[report.replica_id] = report
            self._news = True

    def due(self, term: int) -> bool:
        """Whether the leader of `term` may have a check to propose; at most one is under way."""
        return self._proposed_term != term and (self._news or self._interval_over)

    @property
    def _interval_over(self) -> bool:
        return self._age_ticks >= self._interval_ticks

    def next_check(self, term: int, conf: ConfState, applied: int) -> bytes | None:
        """Return the payload of the check to propose, or None if no check is needed after all.

        Call this only if `due`. A group is checked much less often if nothing has happened in it
        since all its members were compared.
        """
        interval_over = self._interval_over
        self._news = False
        noted = self.noted
        found = {
            replica_id: report.digest
            for replica_id, report in self._reports.items()
            if report.index == noted.index
        }
        differ = len(set(found.values())) > 1
        quiet = (
            applied == noted.index
            and found.keys() >= set(conf.members)
            and self._age_ticks < CHECK_QUIET_INTERVALS * self._interval_ticks
        )
        wanted = interval_over and not quiet
        if not differ and not wanted:
            return None
        check = self._verdict(found, conf)
        if check.verdict is Verdict.NONE and differ and interval_over:
            self._disputes += 1
            if self._disputes == DIGEST_DISPUTES:
                check = Check(Verdict.NO_MAJORITY, noted.index, 0)
        elif check.verdict is Verdict.AGREED:
            self._disputes = 0
        if check.verdict is Verdict.NONE and not wanted:
            return None
        self._proposed_term = term
        return check.encode()

    def _verdict(self, found: dict[int, int], conf: ConfState) -> Check:
        """Return the verdict of a majority of voters, in both halves of a joint configuration."""
        index = self.noted.index
        # A digest that no replica has reported yet can win too, with all the missing votes.
        results = [vote_result(conf.voters, dict.fromkeys(found, False), conf.outgoing)]
        for digest in sorted(set(found.values())):
            votes = {replica_id: own == digest for replica_id, own in found.items()}
            results.append(vote_result(conf.voters, votes, conf.outgoing))
            if results[-1] is VoteResult.WON:
                return Check(Verdict.AGREED, index, digest)
        lost = all(result is VoteResult.LOST for result in results)
        return Check(Verdict.NO_MAJORITY if lost else Verdict.NONE, index, 0)
