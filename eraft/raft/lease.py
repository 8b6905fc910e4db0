"""Leader leases: reads without a round of messages (dissertation, section 6.4.1).

A leader puts a stamp into its heartbeats: the time of their sending, by its own clock. A replica
that echoes a stamp promises to vote for nobody, not even for itself, for `limits.LEASE_PROMISE_S`
by its own clock. Every election needs a member of every quorum. So once a quorum has echoed a
stamp, there is no other leader until `limits.LEASE_S` after that stamp. The difference of the two
lengths is the margin for clock drift.

The lease relies only on promises. It never relies on ticks, on election timeouts, or on the
assumption that a peer has leases enabled.

A leadership transfer releases the promises up to the leader's last stamp, so that the target can be
elected. TIMEOUT_NOW and the requests for votes carry that stamp. These messages may arrive long
after the transfer was given up. Promises for later stamps then still hold.

Each `Leadership` has a `Lease`, and each replica has a `Promise`.
"""

from collections.abc import Callable
from math import inf

from eraft import limits
from eraft._impl import commit
from eraft.errors import ConfigError
from eraft.types import ConfState

NO_STAMP = 1
"""The released stamp of a transfer whose leader has sent no stamp. It is below every real stamp. It
is not 0, because 0 in a request for votes means that there is no transfer."""


class Leasing:
    """A host's clock for leases, and whether its replicas use them. Hosts need not agree.

    clock_s: returns the present time, and never a cached one. The clock has to run while the
    process is paused and while the machine sleeps.
    enabled: whether replicas ask for promises, make them, and read by a lease.
    was_enabled: whether that may ever have been so. The host makes this durable before it sets
    `enabled`, as promises are not logged.
    """

    def __init__(self, clock_s: Callable[[], float] = float, was_enabled: bool = False) -> None:
        # The default clock, `float`, always returns 0.
        if was_enabled and clock_s is float:
            raise ConfigError("a host that has had leases needs a clock, or it would never vote")
        self.clock_s = clock_s
        self.was_enabled = was_enabled
        self.enabled = False


class Lease:
    """The lease of one leadership. Stamps are in microseconds."""

    def __init__(self, leasing: Leasing, conf: ConfState) -> None:
        self.released = 0
        """The last stamp whose promises a transfer has released."""
        self._leasing = leasing
        self._sent = 0
        """The newest stamp that was sent."""
        self.reconfigure(conf)

    def reconfigure(self, conf: ConfState) -> None:
        """End the lease, because its quorum need not overlap with the quorums of later changes."""
        # The table that finds a commit index also finds the newest stamp that a quorum has echoed.
        self._echoed = commit.MatchTable(conf.voters, conf.outgoing)

    def stamp(self, replica_id: int) -> int:
        """Return the stamp for heartbeats that are sent now, 0 for none.

        The leader, `replica_id`, counts as having promised at once, because it steps down before it
        votes for another replica.
        """
        if not self._leasing.enabled:
            return 0
        self._sent = int(self._leasing.clock_s() * 1e6)
        self._echoed.record(replica_id, self._sent)
        return self._sent

    def on_echo(self, replica_id: int, stamp: int) -> None:
        """Called when a replica has answered a heartbeat of this leadership with a promise."""
        if stamp <= self._sent:
            self._echoed.record(replica_id, stamp)

    def release(self) -> None:
        """End the lease. Echoes of the stamps so far no longer count, however late they arrive."""
        self.released = self._sent

    def is_valid(self) -> bool:
        """Return whether no other replica can have been elected up to now."""
        if not self._leasing.enabled:
            return False
        # `won` is the newest stamp that a quorum has echoed.
        won = self._echoed.committed()
        return won > self.released and self._leasing.clock_s() < won / 1e6 + limits.LEASE_S


class Promise:
    """A replica's promise to vote for nobody."""

    def __init__(self, leasing: Leasing) -> None:
        self._leasing = leasing
        self._newest = (0, 0)
        """The term and the stamp of the newest heartbeat that was echoed."""
        self._until_s = -inf
        self._forgotten_until_s = self._end_s() if leasing.was_enabled else -inf
        """The time at which any promise from before the restart has ended. The stamp of such a
        promise is lost, so no transfer can release it."""

    def _end_s(self) -> float:
        return self._leasing.clock_s() + limits.LEASE_PROMISE_S

    def renew(self, term: int, stamp: int) -> int:
        """Promise from now on, if the host allows that. Return the stamp to echo, 0 for none."""
        if not self._leasing.enabled:
            return 0
        self._newest = max(self._newest, (term, stamp))
        self._until_s = self._end_s()
        return stamp

    def holds(self, term: int = 0, released: int = 0) -> bool:
        """Return whether the promise still holds.

        In a transfer, the leader of `term` has released the promises up to the stamp `released`.
        """
        now_s = self._leasing.clock_s()
        is_released = released != 0 and self._newest <= (term, released)
        return now_s < self._forgotten_until_s or (now_s < self._until_s and not is_released)
