"""When a front sends the next batch and the next ticket message of a bucket.

An entry costs the nodes as much as dozens of commands. So both linger for the clients that have
just been answered, and then leave together, which lets them share an entry. Otherwise the first of
these clients would leave alone, and all others wait for a whole round.
"""

from __future__ import annotations

from math import inf

from eraft.node.turn import Turn

SHARE = 0.85  # of the recent clients, for which senders linger
FEW_CLIENTS = 4  # that do not count for that share: so few never wait
LINGER_S = 0.001  # behind an answer
GAP_S = 50e-6  # behind any input: a busy node spends most of LINGER_S on sending the answers
GATHER_S = 0.003  # in all; for so long clients count as recent
PROMPT_S = 0.005  # senders linger for a worker only if it has come back so soon for its last job


class Lingering:
    """A sender: a queue of the relay, or the session of a bucket's tickets."""

    def count_waiting(self) -> float:
        """Return how many clients have something to send next, inf if that may not linger."""
        raise NotImplementedError

    def send(self, may_begin: bool) -> None:
        """Repeat what is under way if that is due. Otherwise begin the next, if it may."""
        raise NotImplementedError


class Linger:
    """Lets its senders send, in their order. Each touches it when it has something."""

    def __init__(self, turn: Turn) -> None:
        self.gid = turn.new_gid()
        self.senders: list[Lingering] = []
        self._turn = turn
        self._clients = 0.0
        """How many have been answered since the senders last left, or were waiting by then."""
        self._answered_s = -inf
        self._began_s = inf
        """Since when the senders are held."""
        self._waiting = self._heard_s = -inf
        """How many clients wait, and since when so many do."""

    def on_answered(self, clients: int) -> None:
        """Called when clients get their replies, so that they may soon send again."""
        now_s = self._turn.now_s
        if not self._clients or now_s >= self._answered_s + GATHER_S:
            self._clients = self._count_waiting()
        self._clients += clients
        self._answered_s = now_s

    def touch(self) -> None:
        """Let the senders send in this turn."""
        self._turn.touch(self)

    def drain(self) -> None:
        """Let the senders send."""
        until_s = self._find_end_s() if self._clients > FEW_CLIENTS else -inf
        lingers = self._turn.now_s < until_s
        if lingers:
            self._turn.linger(self, until_s)
        else:
            self._clients, self._waiting, self._began_s = 0, -inf, inf
        for sender in self.senders:
            sender.send(not lingers)

    def _find_end_s(self) -> float:
        now_s, waiting = self._turn.now_s, self._count_waiting()
        self._began_s = min(self._began_s, now_s)
        is_over = self._began_s >= self._answered_s + GATHER_S
        if is_over or waiting >= (self._clients - FEW_CLIENTS) * SHARE:
            return -inf
        if waiting != self._waiting:
            self._waiting, self._heard_s = waiting, now_s
        expected_s = min(self._answered_s, self._began_s) + LINGER_S
        return min(max(expected_s, self._heard_s + GAP_S), self._began_s + GATHER_S)

    def _count_waiting(self) -> float:
        waiting = 0.0
        for sender in self.senders:
            waiting += sender.count_waiting()
        return waiting
