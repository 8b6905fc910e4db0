"""Replication progress and flow control for each peer of a leader.

`Leadership` keeps a `Progress` for each peer. A peer is in one of three states, as in etcd-io/raft:

* **probe**: the leader does not know where the logs agree, and sends one
  append at a time. A rejection moves `next` back. An acceptance ends the state,
  and so does a heartbeat reply if the peer is known to lack nothing.
* **snapshot**: the peer needs entries that the leader no longer has. Nothing is
  sent until the peer has installed a snapshot, or that has failed.
* **replicate**: the logs agree up to `match`. The leader sends appends without
  waiting for replies, and `next` runs ahead, but at most `window` appends are
  in flight. What is proposed meanwhile goes into the next append. So batches
  grow with the round trip by themselves, and a slow peer costs no memory.
"""

from typing import Final

LONG_AGO: Final = -(1 << 62)
"""A tick before any timeout. A pause since then ends with the peer's next heartbeat reply."""


class Progress:
    """The progress of one peer."""

    def __init__(self, replica_id: int, next_index: int, window: int) -> None:
        self.replica_id = replica_id
        self.match = 0
        """The last entry that the peer is known to have durably (paper, figure 2: matchIndex)."""
        self.next = next_index
        """The first entry of the next append (paper, figure 2: nextIndex)."""
        self.probing = True
        self.window = 1
        """The maximum number of appends in flight: 1 while probing, and 0 during a snapshot."""
        self._full_window = window
        self.in_flight: list[int] = []
        """The last index of each append that is not answered, oldest first."""
        self.bytes_in_flight = 0
        """The total size of the entries in these appends."""
        self._sizes: list[int] = []
        """The size of each append in `in_flight`."""
        self.waiting_since = 0
        """The tick since which the leader has waited for an acknowledgement of `in_flight`."""
        self.fetching = 0
        """The first index that is being read from disk for the peer, 0 if none."""
        self.snapshotting = False
        self.snapshot_index = 0
        """The last entry in the snapshot that was offered, 0 before there was an offer."""
        self.active = False
        """Whether the peer was heard from since the last check for a quorum."""

    def takes_appends(self, max_bytes: int) -> bool:
        """Return whether an append may be sent now. `max_bytes` bounds the bytes in flight."""
        return (
            len(self.in_flight) < self.window
            and self.bytes_in_flight < max_bytes
            and not self.fetching
        )

    def on_sent(self, last_index: int, size_bytes: int, tick: int) -> None:
        """Called when an append with entries up to `last_index`, of that size, was sent."""
        if not self.in_flight:
            self.waiting_since = tick
        self.in_flight.append(last_index)
        self._sizes.append(size_bytes)
        self.bytes_in_flight += size_bytes
        if not self.probing:
            self.next = last_index + 1

    def on_accepted(self, index: int, tick: int) -> None:
        """Called when the peer has everything up to `index`, durably."""
        in_flight = self.in_flight
        while in_flight and in_flight[0] <= index:
            self.bytes_in_flight -= self._sizes[0]
            del in_flight[0], self._sizes[0]
        self.waiting_since = tick
        if index < self.match:
            return
        self.match = index
        if self.snapshotting:
            # The snapshot state ends only once the peer has all that the offered snapshot holds.
            if not 0 < self.snapshot_index <= index:
                return
            self.snapshotting = False
        if self.probing:
            self.probing = False
            self.window = self._full_window
            self.next = index + 1
            self._clear_in_flight()
        elif self.next <= index:
            self.next = index + 1

    def on_rejected(self, prev_index: int, next_index: int) -> None:
        """Called when the peer lacks the leader's entry at `prev_index`: continue at `next_index`.

        A reply to an older append than the last one is ignored.
        """
        if prev_index <= self.match:
            return
        # While probing, only the rejection of the current probe counts. `next` then moves back by
        # at least one entry, but not into the part that is known to match.
        if not self.probing:
            self.begin_probe()
        elif prev_index == self.next - 1:
            self.next = max(self.match + 1, min(next_index, prev_index))
            self._clear_in_flight()

    def _clear_in_flight(self) -> None:
        """Count no append as being in flight."""
        self.in_flight.clear()
        self._sizes.clear()
        self.bytes_in_flight = 0

    def begin_probe(self) -> None:
        """Enter the probe state, because appends may have been lost. Resume after `match`."""
        if not self.probing:
            self.probing = True
            self.window = 1
            self.next = self.match + 1
        self.fetching = 0
        self._clear_in_flight()

    def begin_snapshot(self) -> None:
        """Send nothing until a snapshot was offered and installed, or has failed."""
        self.begin_probe()
        self.snapshotting = True
        self.snapshot_index = 0
        self.window = 0

    def end_snapshot(self, next_index: int) -> None:
        """Probe from `next_index` on, which shows whether the peer has installed the snapshot."""
        self.snapshotting = False
        self.window = 1
        self.next = max(self.match + 1, next_index)

    @property
    def state(self) -> str:
        """The state's name, for people."""
        if self.snapshotting:
            return "snapshot"
        return "probe" if self.probing else "replicate"

    def pause(self, since: int) -> None:
        """Send nothing until the peer answers a heartbeat, an election timeout after `since`.

        The pause is recorded as an append that has been in flight since that tick. That fills the
        window, until `Leadership.on_heartbeat_reply` takes the append for lost.
        """
        self.begin_probe()
        self.in_flight.append(self.next)
        self._sizes.append(0)
        self.waiting_since = since
