"""Reads deferred by the work budget, or until their rows are prefetched.

These reads already have their read index. `ReadQueue` puts them here when the turn has no work left
for them, and takes them out fairly in later turns. The reads of one client keep their order. A
client is parked while its first read waits for rows from the disk (`execution/reading.py`).
"""

from __future__ import annotations

from eraft.node.replica.read_request import Read, ReadClient
from eraft.node.session.patience import postponed

# While small reads wait, only one of this many served reads is a large one.
TURNS_PER_LARGE_READ = 64


class DeferredReads:
    """A queue that yields one read of each client, round-robin, in the order of their arrival.

    Clients with large reads come after all others, so that small reads need not wait for them. But
    one in TURNS_PER_LARGE_READ reads is a large one, so that an overload cannot starve them.
    """

    def __init__(self) -> None:
        self.small: dict[ReadClient, list[Read]] = {}
        self.large: dict[ReadClient, list[Read]] = {}
        self.parked: dict[ReadClient, list[Read]] = {}
        """The clients that are passed over, because their first read waits for its rows."""
        self.served = 0
        """How many reads have had their turn."""

    def __bool__(self) -> bool:
        return bool(self.small or self.large)

    def __contains__(self, client: ReadClient) -> bool:
        return client in self.small or client in self.large or client in self.parked

    def add(self, read: Read, again: bool = False) -> None:
        """Queue a read behind those of its client, or before them if it has to be served again."""
        client = read.client
        is_large = client in self.large or (client.reads_large and client not in self.small)
        if client in self.parked:
            queues = self.parked
        elif is_large:
            queues = self.large
        else:
            queues = self.small
        reads = queues.setdefault(client, [])
        reads.insert(0 if again else len(reads), read)

    def park(self, read: Read) -> list[Read]:
        """Park a read and its client until `resume`; return the client's later reads."""
        client = read.client
        later = self.small.pop(client, []) + self.large.pop(client, [])
        self.parked[client] = [read, *later]
        return later

    def is_parked(self, read: Read) -> bool:
        """Return whether the reads of its client wait for this one."""
        reads = self.parked.get(read.client)
        return reads is not None and reads[0] is read

    def resume(self, client: ReadClient) -> None:
        """Let a parked client have its turns again."""
        (self.large if client.reads_large else self.small)[client] = self.parked.pop(client)

    def pop(self) -> Read:
        """Take out the read whose turn it is."""
        is_due = not (self.served + 1) % TURNS_PER_LARGE_READ
        queues = self.large if self.large and (is_due or not self.small) else self.small
        client = next(iter(queues))
        # The read of a client that has given up does not count. Otherwise it could use up the
        # place of a large read, and starve that client's own retry.
        if not client.gone:
            self.served += 1
        reads = queues.pop(client)
        read = reads.pop(0)
        if reads:
            queues[client] = reads
        return read

    def take(self, now_s: float = float("inf")) -> list[Read]:
        """Take out the reads whose deadline is not after `now_s`, by default all."""
        taken = self.take_parked(now_s)
        for queues in (self.small, self.large, self.parked):
            for client, reads in list(queues.items()):
                taken += take_late(reads, now_s)
                if not reads:
                    del queues[client]
        return taken

    def take_parked(self, now_s: float) -> list[Read]:
        """Take out the late reads of each parked client whose first read is late."""
        taken: list[Read] = []
        for client in [it for it, reads in self.parked.items() if _is_late(reads[0], now_s)]:
            taken += take_late(self.parked[client], now_s)
            if self.parked[client]:
                self.resume(client)
            else:
                del self.parked[client]
        return taken


def take_late(reads: list[Read], now_s: float) -> list[Read]:
    """Take the reads whose deadline has passed out of a list."""
    late = [read for read in reads if _is_late(read, now_s)]
    if late:
        reads[:] = [read for read in reads if not _is_late(read, now_s)]
    return late


def _is_late(read: Read, now_s: float) -> bool:
    """Return whether a read's deadline has passed, even with the patience of its client added."""
    return read.deadline_s <= now_s and postponed(read, read.deadline_s) <= now_s
