"""The part of a replica's log and hard state that is durable on its own disk.

`ReplicaState` keeps one `Durability`. The rules ask it before they count a replica's own log or
vote, and before they hand out entries to apply. A *token* is the sequence number of a disk write.

The *host* is the code that owns the replica and does its I/O. The replica *hands out* work to it in
a `Ready`. The *hard state* is the term, the vote and the commit index.
"""

from eraft.errors import InvariantViolation


class Durability:
    """The writes that a replica has handed to its host, and which of them are durable.

    Persistence is asynchronous. A Ready hands out entries and a hard state with a
    token. The host reports the token when the disk has them, and meanwhile the log
    in memory may have changed. Two things can go wrong, and both have in other
    implementations:

    * The disk has written entries 5..6 of an old leader after a new leader has
      replaced them in memory. That says nothing about the new 5..6, although the
      indexes are the same (the ABA problem). So a truncation also shortens every
      write in progress.
    * A vote counts although it is not on disk yet. So the durable term is kept
      beside the durable index.
    """

    def __init__(self, last_index: int, term: int, commit: int) -> None:
        """Start with a log, a term and a commit index that were read from the disk."""
        self.durable_index = last_index
        """The last entry of the current log that is on disk."""
        self.durable_term = term
        """The last term that is on disk, together with its vote."""
        self.durable_commit = commit
        """The last commit index that is on disk."""
        self.handed_index = last_index
        """The last entry of the current log that was handed out."""
        self.token = 0
        """The last token that was handed out."""
        self._in_progress: list[list[int]] = []
        """Token, last index, term and commit index of each write in progress, oldest first."""

    def hand_out(self, last_index: int, term: int, commit: int) -> int:
        """Hand out entries up to `last_index` and the hard state. Return their token."""
        self.token += 1
        self.handed_index = last_index
        self._in_progress.append([self.token, last_index, term, commit])
        return self.token

    def truncate(self, index: int) -> None:
        """Forget the entries from `index` on. The log has dropped them, but the disk may not."""
        before = index - 1
        self.handed_index = min(self.handed_index, before)
        self.durable_index = min(self.durable_index, before)
        for write in self._in_progress:
            write[1] = min(write[1], before)  # the last index of the write

    def reset(self, index: int) -> None:
        """Start again after a snapshot up to `index`, which the next Ready hands out."""
        self.handed_index = index
        # The disk still has the old log, of which nothing counts any longer.
        self.durable_index = 0
        for write in self._in_progress:
            write[1] = 0  # the last index of the write

    def on_persisted(self, token: int) -> None:
        """Called when all writes up to this token are durable. A repeated call has no effect."""
        if token > self.token:
            raise InvariantViolation(f"token {token} is durable, but only {self.token} were issued")
        while self._in_progress and self._in_progress[0][0] <= token:
            _, self.durable_index, self.durable_term, self.durable_commit = self._in_progress[0]
            del self._in_progress[0]
