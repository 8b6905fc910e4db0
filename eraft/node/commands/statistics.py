"""Statistics of the commands and errors of a node's clients, and of their keys.

INFO and the metrics show these counts. On the slow path, a connection counts each call and each
error here. On the fast path, the compiled parsers count in `fast_path_calls`, and the properties of
`Statistics` add up both.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from operator import add
from typing import Final, NamedTuple

from eraft._shared import pending_replies
from eraft.node.peers.gossip import KeyspaceCounts
from eraft.node.session.wrong_mode import Advice

_REJECTIONS = (
    *(b"-MOVED ", b"-CLUSTERDOWN ", b"-TRYAGAIN ", b"-CROSSSLOT ", b"-MISCONF ", b"-READONLY "),
    *(b"-NOPERM ", b"-NOAUTH ", b"-DENIED ", b"-LOADING ", b"-OOM "),
    *(b"-ERR wrong number of arguments ", b"-EXECABORT Transaction discarded because of: "),
)
"""Prefixes of the errors for commands that were not executed."""

NO_COMMAND: Final = b"?"
"""The command name of a request that has none: an unknown command, or a protocol error."""

_ERROR_CODE = re.compile(rb"-(\w{1,64})[ \r]")
_MAX_ERROR_CODES = 128
"""Scripts can return any error code. Codes beyond this many count as ERR."""

_FAST_PATH_WRITES = (b"SET", b"SETEX", b"PSETEX", b"SETNX", b"DEL", b"UNLINK", b"INCR", b"DECR")
"""The commands whose calls on the fast path are counted as `plain_writes`. In the names of INFO's
counters, *plain* means on the fast path.
"""

_ZERO: Final = KeyspaceCounts()


class Rates(NamedTuple):
    """Client activity per second."""

    commands: int = 0
    input_bytes: int = 0
    output_bytes: int = 0


class KeyspaceStatistics:
    """Hits, misses, expired and evicted keys, since the start or the last CONFIG RESETSTAT.

    For the counts of the cluster, this node adds up the increases in the totals that the other
    nodes announce. So the sums do not fall when another node restarts, and do not jump when this
    one does.
    """

    def __init__(self, counts: pending_replies.Counts, counters: Counter[str]) -> None:
        self._counts = counts
        self._counters = counters
        self._before_reset = self._of_others = _ZERO
        self._announced: dict[int, KeyspaceCounts] = {}
        """By node: its last totals."""

    @property
    def own(self) -> KeyspaceCounts:
        """The counts of this node."""
        counts = self._counts
        evicted = self._counters["evicted_keys"]
        return KeyspaceCounts(counts.hits, counts.misses, counts.expired, evicted)

    @property
    def of_cluster(self) -> KeyspaceCounts:
        """The counts of all nodes."""
        return KeyspaceCounts(*map(add, self.own, self._of_others))

    @property
    def since_start(self) -> KeyspaceCounts:
        """The totals that this node announces. CONFIG RESETSTAT does not reset them."""
        return KeyspaceCounts(*map(add, self.own, self._before_reset))

    def note(self, node_id: int, announced: tuple[int, ...]) -> None:
        """Note the totals that another node has announced."""
        totals = KeyspaceCounts(*announced)
        before = self._announced.get(node_id, totals)
        self._announced[node_id] = totals
        increases = (max(new - old, 0) for new, old in zip(totals, before, strict=True))
        self._of_others = KeyspaceCounts(*map(add, self._of_others, increases))

    def reset(self) -> None:
        """Set the counts to zero."""
        self._before_reset = self.since_start
        self._of_others = _ZERO
        self._counts.hits = self._counts.misses = self._counts.expired = 0


class Statistics:
    """Counts calls and errors by command. `counters` has the node's counts of other events."""

    def __init__(self, counts: pending_replies.Counts, counters: Counter[str]) -> None:
        self.counts = counts
        self.keyspace = KeyspaceStatistics(counts, counters)
        self.fast_path_calls: dict[bytes, pending_replies.Calls] = {}
        """Calls of fast-path commands by name: the parsers of all connections count them."""
        self.plain_redirects = 0
        """Redirections that the parser answered on the fast path."""
        self.connections_received = 0
        self.failed_calls: Counter[bytes] = Counter()
        self.rates = Rates()
        self._measured_s = 0.0
        self._totals = (0, 0, 0)
        self._calls: Counter[bytes] = Counter()
        self._rejected: Counter[bytes] = Counter()
        self._errors: Counter[bytes] = Counter()
        self._counters = counters
        self._advice = Advice()

    @property
    def counters(self) -> Mapping[str, int]:
        """How often each event has happened."""
        return {
            "plain_writes": sum(self._fast_path_writes().values()),
            "plain_redirects": self.plain_redirects,
            "total_connections_received": self.connections_received,
            **self._counters,
        }

    @property
    def total(self) -> int:
        """How many commands clients have sent."""
        return sum(self.command_calls.values())

    @property
    def command_calls(self) -> Counter[bytes]:
        """How often each command was called."""
        fast = {name: it.admitted + it.redirected for name, it in self.fast_path_calls.items()}
        return self._calls + Counter(fast)

    @property
    def other_calls(self) -> Mapping[bytes, int]:
        """As `command_calls`, but without the fast-path writes that `plain_writes` counts."""
        return self.command_calls - self._fast_path_writes()

    def _fast_path_writes(self) -> Counter[bytes]:
        """Return the calls that count as `plain_writes`, by command.

        These leave out the *extended* calls, which have further keys, or an option without a value.
        """
        fast = self.fast_path_calls.items()
        return Counter(
            {name: it.admitted - it.extended for name, it in fast if name in _FAST_PATH_WRITES}
        )

    @property
    def rejected_calls(self) -> Counter[bytes]:
        """How many calls of each command were not executed."""
        return self._rejected + Counter(
            {name: it.redirected for name, it in self.fast_path_calls.items()}
        )

    @property
    def errors(self) -> Counter[bytes]:
        """How many errors clients got, by error code."""
        return self._errors + Counter({b"MOVED": self.plain_redirects})

    def count_call(self, name: bytes) -> None:
        """Count a call of a command on the slow path."""
        self._calls[name] += 1

    def count_error(self, name: bytes, reply: bytes) -> None:
        """Count an error reply to a command, or to a request with the name NO_COMMAND."""
        if name != NO_COMMAND:
            rejected = reply.startswith(_REJECTIONS)
            (self._rejected if rejected else self.failed_calls)[name] += 1
        found = _ERROR_CODE.match(reply)
        word = found[1] if found else b"ERR"
        if word not in self._errors and len(self._errors) >= _MAX_ERROR_CODES:
            word = b"ERR"
        self._errors[word] += 1
        # Some errors show that a client expects the other mode of the cluster, which is logged.
        self._advice.on_error(reply)

    def measure(self, now_s: float) -> None:
        """Measure the rates since this was called last."""
        before = self._totals
        self._totals = self._sums()
        duration_s = now_s - self._measured_s
        self._measured_s = now_s
        if duration_s > 0:
            self.rates = Rates(
                *(
                    int((new - old) / duration_s)
                    for old, new in zip(before, self._totals, strict=True)
                )
            )

    def _sums(self) -> tuple[int, int, int]:
        return self.total, self.counts.input_bytes, self.counts.output_bytes

    def reset(self) -> None:
        """Set all counters to zero."""
        self.plain_redirects = self.connections_received = 0
        self.keyspace.reset()
        self.counts.input_bytes = self.counts.output_bytes = 0
        self.fast_path_calls.clear()
        for by_name in (self._calls, self._rejected, self.failed_calls, self._errors):
            by_name.clear()
        self._counters.clear()
        self._totals = self._sums()
