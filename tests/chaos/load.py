"""The clients of one run, and the histories of their keys."""

from __future__ import annotations

import itertools
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from functools import partial
from typing import Self

from tests.chaos.bundles import BUNDLE, BUNDLE_OPERATIONS, BundleClient
from tests.chaos.clients import KEYS, Client, Keys, kind_of
from tests.chaos.cluster import GROUPS
from tests.chaos.counting import COUNTER, CountingClient
from tests.chaos.pipelining import ALL_KEYS, PIPELINED, PIPELINED_OPERATIONS, PipeliningClient
from tests.chaos.queues import KINDS, QUEUE_CLIENTS, Outage, QueueClient
from tests.cli.local import wait_until
from tests.linear.checker import Operation

PROGRESS = 20
OTHERS = (
    BundleClient,
    BundleClient,
    BundleClient,
    CountingClient,
    PipeliningClient,
    PipeliningClient,
    *QUEUE_CLIENTS,
)
"""The clients of a run that send more than single commands."""


class Load:
    """The clients of one run. Each thread calls `enter` before it connects."""

    def __init__(
        self,
        addresses: list[str],
        seed: int,
        clients: int,
        enter: Callable[[], None],
        keys: int = KEYS,
        others: Iterable[type[Client]] = (),
        name: str = "",
        *,
        is_standalone: bool = False,
    ) -> None:
        """Prepare the clients: so many for single commands, and `others`.

        `name` tells the keys of pipelining clients from those of an earlier load.
        """
        self.addresses = addresses
        self.is_standalone = is_standalone
        self.seed = seed
        self.enter = enter
        self.keys = Keys(keys)
        fewer = max(1, keys // 3)
        self.bundles = Keys(fewer, kinds=(BUNDLE,), operations=BUNDLE_OPERATIONS)
        self.counters = Keys(fewer, "once.", (COUNTER,))
        self.pipelined = Keys(fewer, name, (PIPELINED,), PIPELINED_OPERATIONS)
        self.queues = [kind() for kind in KINDS]
        self.outages: list[Outage] = []
        self.repeats = 0
        """How often a job has come back; known after `check_queues`."""
        self.stopping = threading.Event()
        # Every fourth client only reads. These are pinned to the nodes in turn.
        pinned = itertools.cycle(addresses)
        self._clients = [
            Client(self, number, "" if number % 4 else next(pinned))
            for number in range(1, clients + 1)
        ]
        self._clients += [kind(self, number) for number, kind in enumerate(others, clients + 1)]

    def __enter__(self) -> Self:
        for client in self._clients:
            client.start()
        return self

    def __exit__(self, *_: object) -> None:
        """End the clients after their current commands; refused ones are not repeated."""
        self.stopping.set()
        for client in self._clients:
            client.join()

    @property
    def failure(self) -> str:
        return next((client.failure for client in self._clients if client.failure), "")

    @property
    def refused(self) -> int:
        return sum(client.refused for client in self._clients)

    @property
    def least(self) -> int:
        """The smallest number of operations with a known outcome of any client."""
        return min(client.answered.total() for client in self._clients)

    def answered(self) -> Counter[int]:
        """Return the number of operations with a known outcome, by group."""
        return sum((client.answered for client in self._clients), Counter())

    @property
    def counts(self) -> Counter[str]:
        """The number of transactions, scripts and so on with a known outcome."""
        return sum((client.counts for client in self._clients), Counter())

    def pass_time(self, duration_s: float) -> None:
        """Let the clients work for so long. AssertionError as soon as one has failed."""
        end_s = time.monotonic() + duration_s
        while (left_s := end_s - time.monotonic()) > 0 and not self.failure:
            self.stopping.wait(min(left_s, 0.1))
        assert not self.failure, self.failure

    def wait_progress(self) -> None:
        """Wait until every group answers again."""
        before = self.answered()
        wait_until(
            lambda: (
                self.failure != ""
                or all(self.answered()[gid] >= before[gid] + PROGRESS for gid in GROUPS)
            ),
            "every group answers again",
        )
        assert not self.failure, self.failure

    def note_outage(self, nodes: Iterable[str], began_s: float) -> None:
        """Note that the nodes at these addresses have failed, and have recovered by now."""
        self.outages.append(Outage(frozenset(nodes), began_s, time.monotonic()))

    def histories(self) -> dict[str, list[Operation]]:
        """Return the operations of all clients by key, with a last read of each key.

        Call this after the clients have ended and everything is repaired.
        """
        found: dict[str, list[Operation]] = defaultdict(list)
        readers = Client(self, 0), BundleClient(self, 0)
        for reader in readers:
            reader.stopping = threading.Event()
        for client in self._clients:
            for key, operations in client.history.items():
                found[key] += operations
        flushes = found.pop(ALL_KEYS, [])
        for key in found:
            reader = readers[kind_of(key) == BUNDLE]
            reader.read(key)
            found[key] += flushes + reader.history[key]
        for reader in readers:
            reader.close()
        assert all(operations[-1].known for operations in found.values())
        return found

    def check_queues(self) -> tuple[Counter[str], list[str]]:
        """Return the number of delivered jobs by queue, and what is wrong with the queues.

        Call this after the clients have ended, everything is repaired, and no ticket has a job.
        """
        reader = QueueClient(self, 0)
        reader.stopping = threading.Event()
        jobs, violations = Counter[str](), []
        for queue in self.queues:
            kept = queue.kept(partial(reader.insist, queue))
            jobs[queue.name] = len(queue.ledger.deliveries)
            self.repeats += queue.ledger.repeats(kept).total()
            wrong = queue.ledger.violations(kept, self.outages if queue.returns_jobs else ())
            violations += [f"the queue with {queue.name} has {it}" for it in wrong]
        reader.close()
        return jobs, violations


def lost(histories: dict[str, list[Operation]]) -> int:
    """Return the number of acknowledged appends and increments that the last read does not show.

    Only keys that have no other writes are counted.
    """
    count = 0
    for key, operations in histories.items():
        end = operations[-1].result or b""
        known = [op for op in operations if op.known]
        if kind_of(key) == "list":
            count += sum(op.name == "APPEND" and op.value not in end for op in known)
        elif kind_of(key) == "counter":
            count += max(0, sum(op.name == "INCR" for op in known) - int(end or 0))
    return count
