"""Lingering: a front delays its next batch and ticket message, so that more clients join them.

An entry costs the nodes as much as dozens of commands. Clients that were answered together soon
send again, one shortly after the other. Without a delay, the first of them would get a batch of its
own, and all others would wait for a whole round trip.

A `RelayQueue` or `BucketSession` calls `touch` when it has something to send, and the turn then
calls `drain`. The writes and the tickets of a bucket have the same `Linger`. So they leave
together, and pushes share an entry with pops.
"""

from __future__ import annotations

from math import inf

from eraft.node.turn import Turn

SHARE = 0.85  # lingering ends when this share of the expected clients has sent again
FEW_CLIENTS = 4  # so many expected clients are never waited for; SHARE applies to the rest
LINGER_S = 0.001  # the usual wait after an answer
GAP_S = 50e-6  # the least wait after each arrival, as sending the replies can use up LINGER_S
GATHER_S = 0.003  # the longest wait, and the time for which an answered client is expected
PROMPT_S = 0.005  # a worker is expected only if it popped again this soon after its last job


class Lingering:
    """A sender: a queue of the relay, or the session of a bucket's tickets."""

    def count_waiting(self) -> float:
        """Return how many clients wait for the next batch or message; inf to leave at once."""
        raise NotImplementedError

    def send(self, may_begin: bool) -> None:
        """Repeat an unanswered batch or message if that is due, or begin one if `may_begin`."""
        raise NotImplementedError


class Linger:
    """The shared delay of some senders. They send in the order of `senders`."""

    def __init__(self, turn: Turn) -> None:
        # The turn keeps all that it has to drain by gid, so a `Linger` needs a stand-in.
        self.gid = turn.new_gid()
        self.senders: list[Lingering] = []
        self._turn = turn
        self._clients = 0.0
        """The expected clients: those just answered, and those that were waiting at that time."""
        self._answered_s = -inf
        self._began_s = inf
        """When the present lingering began; inf if there is none."""
        self._waiting = -inf
        """How many clients were waiting at the last count."""
        self._heard_s = -inf
        """When that number last changed."""

    def on_answered(self, clients: int) -> None:
        """Called when clients get their replies, so that they may soon send again."""
        now_s = self._turn.now_s
        if not self._clients or now_s >= self._answered_s + GATHER_S:
            self._clients = self._count_waiting()
        self._clients += clients
        self._answered_s = now_s

    def touch(self) -> None:
        """Have `drain` called in this turn."""
        self._turn.touch(self)

    def drain(self) -> None:
        """Let the senders send. While they linger, they may only repeat what is unanswered."""
        until_s = self._find_end_s() if self._clients > FEW_CLIENTS else -inf
        lingers = self._turn.now_s < until_s
        if lingers:
            self._turn.linger(self, until_s)
        else:
            self._clients = 0
            self._waiting = -inf
            self._began_s = inf
        for sender in self.senders:
            sender.send(not lingers)

    def _find_end_s(self) -> float:
        """Return until when to linger; -inf if enough clients have come, or none is expected."""
        now_s = self._turn.now_s
        waiting = self._count_waiting()
        self._began_s = min(self._began_s, now_s)
        is_over = self._began_s >= self._answered_s + GATHER_S
        if is_over or waiting >= (self._clients - FEW_CLIENTS) * SHARE:
            return -inf
        if waiting != self._waiting:
            self._waiting = waiting
            self._heard_s = now_s
        expected_s = min(self._answered_s, self._began_s) + LINGER_S
        return min(max(expected_s, self._heard_s + GAP_S), self._began_s + GATHER_S)

    def _count_waiting(self) -> float:
        waiting = 0.0
        for sender in self.senders:
            waiting += sender.count_waiting()
        return waiting
