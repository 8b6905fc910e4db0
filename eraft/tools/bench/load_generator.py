"""Load generator: cluster clients that use little CPU themselves.

Each client has a connection to each node and a window of `pipeline` commands. It
sends them to the nodes that own their keys, waits for all replies, and then
sends the next window. Like a Redis Cluster client it follows redirections and
sends refused commands again. The latency of a command counts from its first attempt.

With a rate, each window has a planned moment, and latencies count from it. So a
stall counts for all commands that it delays, not only for those that were under way.

The client of a queue is a worker and a producer, each with connections of its own.
"""

from __future__ import annotations

import asyncio
import time
from array import array
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import cycle, islice
from math import inf
from typing import Protocol, cast

from eraft import limits
from eraft._impl import hashing
from eraft.errors import EraftError
from eraft.tools.bench.alarm import Alarm
from eraft.tools.cluster_client import admin, credentials
from eraft.tools.settings import address
from eraft.types import BUCKETS

RETRY_DELAY_S = 0.01
GIVE_UP_S = 30.0
"""A refused command is sent again until this long after its window was first sent."""
SILENCE_S = 60.0
"""A window that is unanswered this long after it was sent ends the run, as its node hangs."""
SILENCE_CHECK_S = 1.0
REFRESH_EVERY_S = 1.0
DRAIN_S = 10.0
"""A run that is cancelled waits so long for the replies to the commands that it has sent."""
RETRIED = (b"TRYAGAIN", b"CLUSTERDOWN", b"LOADING", b"MASTERDOWN")

_MINUS, _DOLLAR, _STAR = b"-$*"
# The reply to a blocking command that has got nothing.
_TIMED_OUT = b"*-1\r\n"
_SIMPLE = b"+-:_#,"

Command = tuple[int, bytes, bytes | Callable[[bytes], bytes]]
"""The bucket, the encoded command, and a command that is sent after the reply, or b"".

In place of that second command, there may be a function that makes it from the reply."""


class Source(Protocol):
    """The commands of a load, by number."""

    def commands(self, order: Iterable[int]) -> Iterator[Command]: ...


@dataclass(slots=True, frozen=True)
class Workload:
    """The commands of one operation, one per key; all end with the same `tail`."""

    name: str
    heads: list[bytes]
    tail: bytes
    buckets: list[int]

    @staticmethod
    def make(name: str, command: bytes, keys: list[bytes], *rest: bytes) -> Workload:
        """Encode `command key *rest` for every key."""
        start = admin.encode(command, more=1 + len(rest))
        tail = b"".join(map(admin.bulk, rest))
        heads = [start + admin.bulk(key) for key in keys]
        return Workload(name, heads, tail, hashing.buckets_of(keys))

    def commands(self, order: Iterable[int]) -> Iterator[Command]:
        """Yield the command at each index."""
        return ((self.buckets[index], self.heads[index] + self.tail, b"") for index in order)


class Topology:
    """The owner of each bucket, as the nodes report it. Nodes are named by host:port."""

    def __init__(self, nodes: Iterable[str]) -> None:
        self.nodes = list(nodes)
        self.owners: list[str] = [self.nodes[0]] * BUCKETS
        self.direct: dict[str, str] = {}
        """Maps the advertised address of a node to the address to dial, where the two differ. A
        node in a container may advertise a port that is published on the container's host.
        """
        self._asked_s = 0.0

    def learn(self) -> None:
        """Learn the owners from the first node that answers; EraftError if none does. Blocks."""
        for index, where in enumerate(self.nodes):
            try:
                with admin.Connection(self.direct.get(where, where), answer_s=2.0) as connection:
                    self._ask(connection, where)
                return
            except EraftError:
                if index == len(self.nodes) - 1:
                    raise

    def _ask(self, connection: admin.Connection, where: str) -> None:
        admin.read_slots(connection.call("CLUSTER", "SLOTS"), self.owners)

    async def refresh(self) -> None:
        """Call `learn` in a thread, at most once a second. Errors are ignored."""
        now_s = time.monotonic()
        if now_s - self._asked_s < REFRESH_EVERY_S:
            return
        self._asked_s = now_s
        with suppress(EraftError):
            await asyncio.to_thread(self.learn)

    def moved(self, words: list[bytes]) -> bool:
        """Note the new owner that a MOVED reply names; return False if the reply is malformed."""
        if len(words) != 3 or not words[1].isdigit() or int(words[1]) >= BUCKETS:
            return False
        self.owners[int(words[1])] = words[2].decode(errors="replace")
        return True


class StandaloneTopology(Topology):
    """The topology of standalone mode: the first node that answers gets all commands."""

    def _ask(self, connection: admin.Connection, where: str) -> None:
        connection.call("PING")
        self.owners[:] = [where] * BUCKETS


class Latencies:
    """A histogram of latencies: cells of 1 us up to 1 s, then of 1 ms up to a minute."""

    def __init__(self) -> None:
        self._fine = array("Q", bytes(8 * 1_000_000))
        self._coarse = array("Q", bytes(8 * 60_000))

    def add(self, seconds: float, count: int = 1) -> None:
        micros = int(seconds * 1e6)
        if micros < 1_000_000:
            self._fine[micros] += count
        else:
            self._coarse[min(micros // 1000, 59_999)] += count

    def percentiles_s(self, wanted: Iterable[float]) -> list[float]:
        """Return the percentile for each of the fractions, which have to be in ascending order."""
        total = sum(self._fine) + sum(self._coarse)
        cells = ((count, micros * 1e-6) for micros, count in enumerate(self._fine))
        slow = ((count, millis * 1e-3) for millis, count in enumerate(self._coarse))
        found: list[float] = []
        seen = 0
        value_s = 0.0
        parts = (part for cells_of in (cells, slow) for part in cells_of if part[0])
        for fraction in wanted:
            while seen < fraction * total:
                count, value_s = next(parts)
                seen += count
            found.append(value_s)
        return found


@dataclass(slots=True)
class Outcome:
    """The results of a run so far."""

    finished: int = 0
    """The number of commands that were answered without an error."""
    elapsed_s: float = 0.0
    retries: int = 0
    late_s: float = 0.0
    """The sum of the delays that the generator itself has added to commands. A delay counts from
    the planned moment, or from when a client became free for the command, if that was later.
    """
    errors: Counter[str] = field(default_factory=Counter)
    latencies: Latencies = field(default_factory=Latencies)


class LoadGenerator:
    """One run, limited by a number of requests or seconds, and perhaps at a fixed rate."""

    def __init__(
        self,
        topology: Topology,
        workload: Source,
        order: Iterable[int],
        clients: int,
        pipeline: int,
        requests: int | None,
        seconds: float | None,
        per_s: float = inf,
        pushes: Iterator[Command] | None = None,
    ) -> None:
        """`order` is repeated unless it is an iterator. `per_s` is the rate of commands.

        If `pushes` is given, the workload's commands are blocking pops. For each pop, a producer
        sends the next command of `pushes`.
        """
        self.topology = topology
        self.pipeline = pipeline
        self.outcome = Outcome()
        self._commands = workload.commands(order if isinstance(order, Iterator) else cycle(order))
        self._left = requests
        self._seconds = seconds
        self._interval_s = pipeline / per_s
        """The planned time from one window to the next, 0 without a rate."""
        self._started_s = self._planned_s = 0.0
        self._end_s = inf
        self.is_futile = False
        """Whether a command is denied, or a node hangs. That ends the warm-up and the run."""
        self.has_abandoned = False
        """Whether a client has given up on a reply."""
        self._clients = [_Worker(self, pushes) if pushes else _Client(self) for _ in range(clients)]
        self._free: deque[tuple[_Client, float]] = deque()
        """The clients without a window, each with the time since when."""
        self._tasks: set[asyncio.Task[None]] = set()

    async def warm_up(self, seconds: float) -> None:
        """Send load for some seconds. `run` reuses the connections, and counts only the errors."""
        requests, self._left = self._left, None
        try:
            await self._load(seconds)
        except BaseException:
            self._close()
            raise
        self._left = requests
        self.outcome = Outcome(errors=self.outcome.errors)

    async def run(self) -> Outcome:
        """Load until the requests or the seconds are used up and every command is answered."""
        try:
            await self._load(self._seconds)
        finally:
            self._close()
        return self.outcome

    async def _load(self, seconds: float | None) -> None:
        self._all_done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._alarm = Alarm(self._dispatch)
        self._started_s = self._planned_s = time.perf_counter()
        self._end_s = self._started_s + (inf if seconds is None else seconds)
        self._free = deque((client, self._started_s) for client in self._clients)
        watchdog = asyncio.create_task(self._abandon_silent_windows())
        try:
            self._dispatch()
            await asyncio.shield(self._all_done)
        except asyncio.CancelledError:
            # Otherwise a write that is under way could create a key after its deletion.
            self.stop()
            self._dispatch()
            await asyncio.wait([self._all_done], timeout=DRAIN_S)
            raise
        finally:
            watchdog.cancel()
            self._alarm.close()

    async def _abandon_silent_windows(self) -> None:
        while True:
            # The time is taken before the sleep. So if this process is suspended, as by Ctrl-Z,
            # it first reads the replies that have arrived meanwhile.
            overdue_s = time.perf_counter() - SILENCE_S
            await asyncio.sleep(SILENCE_CHECK_S)
            for client in self._clients:
                client.abandon_if_sent_before(overdue_s)

    def _close(self) -> None:
        for client in self._clients:
            client.close()

    def stop(self) -> None:
        """Start no more commands."""
        self._left = 0

    @property
    def has_unanswered(self) -> bool:
        """Whether some commands have no reply, so that a node may still execute them."""
        return self.has_abandoned or len(self._free) < len(self._clients)

    @property
    def share_done(self) -> float:
        """The part of the run, or of the warm-up, that is done, from 0 to 1."""
        if self._end_s < inf:
            length_s = max(self._end_s - self._started_s, 1e-9)
            return min(1.0, (time.perf_counter() - self._started_s) / length_s)
        done = self.outcome.finished + self.outcome.errors.total()
        return done / max(1, done + (self._left or 0))

    def on_free(self, client: _Client) -> None:
        """Called when all commands of a client's window are finished."""
        self._free.append((client, time.perf_counter()))
        self._dispatch()

    def _dispatch(self) -> None:
        """Give the windows that are due to free clients, or end the run."""
        while self._free and not self._all_done.done():
            now_s = time.perf_counter()
            if self._left == 0 or now_s >= self._end_s or self.is_futile:
                if len(self._free) == len(self._clients):
                    # At a fixed rate, the last window has its whole interval like the others.
                    self.outcome.elapsed_s = max(now_s, self._planned_s) - self._started_s
                    self._all_done.set_result(None)
                return
            if now_s < self._planned_s:
                self._alarm.set(min(self._planned_s, self._end_s) - now_s)
                return
            if window := self._take():
                self._start(window, now_s)

    def _take(self) -> list[Command]:
        count = self.pipeline
        if self._left is not None:
            count = min(count, self._left)
            self._left -= count
        window = list(islice(self._commands, count))
        if len(window) < count:
            self.stop()
        return window

    def _start(self, window: list[Command], now_s: float) -> None:
        client, free_s = self._free.popleft()
        if not self._interval_s:
            client.start(window, now_s)
            return
        self.outcome.late_s += (now_s - max(self._planned_s, free_s)) * len(window)
        client.start(window, self._planned_s)
        self._planned_s += self._interval_s

    def refresh(self) -> None:
        """Refresh the topology while the run goes on."""
        task = asyncio.get_running_loop().create_task(self.topology.refresh())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


class _Client:
    """One window of commands and a connection to every node that owns some of their keys."""

    __slots__ = ("_channels", "_generator", "_sent_s", "_started_s", "_waiting")

    def __init__(self, generator: LoadGenerator) -> None:
        self._generator = generator
        self._channels: dict[str, _Channel] = {}
        self._waiting = 0
        self._started_s = self._sent_s = 0.0

    def start(self, window: list[Command], started_s: float) -> None:
        """Send a window whose latencies count from `started_s`."""
        self._waiting = len(window)
        self._started_s, self._sent_s = started_s, time.perf_counter()
        self.send(window)

    def send(self, commands: list[Command]) -> None:
        """Send each command to the node that owns its key."""
        owners = self._generator.topology.owners
        if len(commands) == 1:
            bucket, data, _ = commands[0]
            self._channel(owners[bucket]).send(data, commands)
            return
        by_node: dict[str, list[Command]] = {}
        for command in commands:
            by_node.setdefault(owners[command[0]], []).append(command)
        for where, part in by_node.items():
            self._channel(where).send(b"".join([command[1] for command in part]), part)

    def _channel(self, where: str) -> _Channel:
        channel = self._channels.get(where)
        if channel is None or channel.closed:
            dialled = self._generator.topology.direct.get(where, where)
            channel = self._channels[where] = _Channel(self, dialled)
        return channel

    def answered(self, count: int) -> None:
        """Called when `count` more commands of the window have succeeded."""
        outcome = self._generator.outcome
        outcome.finished += count
        outcome.latencies.add(time.perf_counter() - self._started_s, count)
        self._finish(count)

    def _finish(self, count: int) -> None:
        self._waiting -= count
        if self._waiting == 0:
            self._generator.on_free(self)

    def refused(self, command: Command, line: bytes) -> None:
        """Called for an error reply: follow a redirection, send again, or count an error."""
        words = line.split()
        code = words[0] if words else b""
        if code == b"MOVED" and self._generator.topology.moved(words):
            self._generator.refresh()
            self.retry([command], f"MOVED for {GIVE_UP_S:g} s", 0.0)
        elif code in RETRIED:
            self.retry([command], f"{code.decode()} for {GIVE_UP_S:g} s")
        else:
            if code == b"NOPERM":
                self._generator.is_futile = True
            self.failed(line.decode(errors="replace"), 1)

    def retry(self, commands: list[Command], why: str, delay_s: float = RETRY_DELAY_S) -> None:
        """Send commands again that certainly were not executed."""
        if time.perf_counter() - self._sent_s < GIVE_UP_S:
            self._generator.outcome.retries += len(commands)
            asyncio.get_running_loop().call_later(delay_s, self.send, commands)
        else:
            self.failed(why, len(commands))

    def failed(self, why: str, count: int) -> None:
        self._generator.outcome.errors[why] += count
        self._finish(count)

    def unreachable(self, commands: list[Command], why: str) -> None:
        """Called when no connection to a node could be made, so nothing was sent."""
        self._generator.refresh()
        self.retry(commands, why)

    def lost(self, count: int, where: str) -> None:
        """Called when a connection has closed with `count` replies outstanding."""
        self._generator.refresh()
        if count:
            self._abandon(count, f"{where}: connection lost")

    def abandon_if_sent_before(self, overdue_s: float) -> None:
        """Fail the unanswered commands of an overdue window, and end the run if there are any."""
        if self._sent_s >= overdue_s:
            return
        for where, channel in self._channels.items():
            if channel.is_waiting:
                self._generator.is_futile = True
                self._abandon(channel.abandon(), f"{where}: no reply for {SILENCE_S:g} s")

    def _abandon(self, count: int, why: str) -> None:
        """Give up on the replies to commands that a node may have got."""
        self._generator.has_abandoned = True
        self.failed(f"{why}, outcome unknown", count)

    def close(self) -> None:
        for channel in self._channels.values():
            channel.close()


class _Worker(_Client):
    """A client that pops jobs. Its window ends when its producer has pushed as many."""

    __slots__ = ("_producer", "_pushes")

    def __init__(self, generator: LoadGenerator, pushes: Iterator[Command]) -> None:
        super().__init__(generator)
        self._producer = _Producer(generator, self._finish)
        self._pushes = pushes

    def start(self, window: list[Command], started_s: float) -> None:
        super().start(window, started_s)
        # The window also waits for one push per pop. The producer reports those to `_finish`.
        self._waiting += len(window)
        self._producer.start(list(islice(self._pushes, len(window))), started_s)

    def abandon_if_sent_before(self, overdue_s: float) -> None:
        super().abandon_if_sent_before(overdue_s)
        self._producer.abandon_if_sent_before(overdue_s)

    def close(self) -> None:
        super().close()
        self._producer.close()


class _Producer(_Client):
    """A client that pushes jobs. They count when a worker has done them."""

    __slots__ = ("_on_finished",)

    def __init__(self, generator: LoadGenerator, on_finished: Callable[[int], None]) -> None:
        super().__init__(generator)
        self._on_finished = on_finished

    def answered(self, count: int) -> None:
        self._finish(count)

    def _finish(self, count: int) -> None:
        self._on_finished(count)


class _Channel(asyncio.Protocol):
    """A connection of one client to one node; replies come in the order of the commands."""

    def __init__(self, client: _Client, where: str) -> None:
        self.closed = False
        self._client = client
        self._where = where
        self._pending: deque[Command] = deque()
        self._unsent: list[bytes] = []
        self._write: Callable[[bytes], None] = self._unsent.append
        self._rest = b""
        self._transport: asyncio.Transport | None = None
        self._ready = False
        """Whether the connection is made, and the user is logged in."""
        self._connecting = asyncio.get_running_loop().create_task(self._connect())

    async def _connect(self) -> None:
        try:
            host, port = address.parse(self._where, "address of a node")
            await asyncio.get_running_loop().create_connection(
                lambda: self, host, port, ssl=credentials.mine.context
            )
        except (OSError, EraftError) as error:
            self._give_back(str(error))

    def send(self, data: bytes, commands: list[Command]) -> None:
        self._pending.extend(commands)
        self._write(data)

    def _on_ready(self, transport: asyncio.Transport) -> None:
        self._ready = True
        self._write = transport.write
        self._write(b"".join(self._unsent))
        self._unsent.clear()

    @property
    def is_waiting(self) -> bool:
        """Whether the connection is open, and some of its commands have no reply."""
        return bool(self._pending) and not self.closed

    def abandon(self) -> int:
        """Close the connection; return the number of commands without a reply."""
        self.close()
        return len(self._pending)

    def close(self) -> None:
        self._connecting.cancel()
        self.closed = True
        if self._transport is not None:
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        login = credentials.mine
        if login.user:
            self._transport.write(admin.encode("AUTH", login.user, login.password))
        else:
            self._on_ready(self._transport)

    def connection_lost(self, exc: Exception | None) -> None:
        if self.closed:
            return
        if self._ready:
            self.closed = True
            self._client.lost(len(self._pending), self._where)
        else:
            self._give_back("the connection was closed before the login")

    def _give_back(self, why: str) -> None:
        """Close a connection on which no command was sent."""
        if not self.closed:
            self.closed = True
            if self._transport is not None:
                self._transport.abort()
            self._client.unreachable(list(self._pending), f"{self._where}: {why}")

    def data_received(self, data: bytes) -> None:
        if self._rest:
            data = self._rest + data
        if self._ready:
            self._on_replies(data)
        elif b"\n" not in data:
            self._rest = data
        elif data == b"+OK\r\n" and self._transport is not None:
            self._rest = b""
            self._on_ready(self._transport)
        else:
            self._give_back(data.decode(errors="replace").strip("-\r\n"))

    def _on_replies(self, data: bytes) -> None:
        pending = self._pending
        refused: list[tuple[Command, bytes]] = []
        following: list[Command] = []
        start = count = 0
        try:
            while start < len(data) and (end := reply_end(data, start)):
                command = pending[0]
                if data[start] == _MINUS:
                    refused.append((command, data[start + 1 : end - 2]))
                elif data[start] == _STAR and data.startswith(_TIMED_OUT, start):
                    refused.append((command, b"a worker has waited for a job in vain"))
                # The command has a follow-up, and counts as finished only once that is answered.
                elif then := command[2]:
                    encoded = then if isinstance(then, bytes) else then(data[start:end])
                    following.append((command[0], encoded, b""))
                else:
                    count += 1
                pending.popleft()
                start = end
        except (ValueError, IndexError):  # not RESP, or more replies than commands
            if self._transport is not None:
                self._transport.abort()
            start = len(data)
        self._rest = data[start:]
        for command, line in refused:
            self._client.refused(command, line)
        if following:
            self._client.send(following)
        if count:
            self._client.answered(count)


def reply_end(data: bytes, start: int) -> int:
    """Return the end of the reply at `start`, 0 if the reply is not complete yet.

    ValueError for anything but single values and arrays.
    """
    values = 1
    while values:
        end = data.find(b"\r\n", start) + 2
        # `find` has returned -1: the line is not complete.
        if end == 1:
            if len(data) - start > limits.CLIENT_OUTPUT_BYTES:
                raise ValueError("a reply without an end")
            return 0
        mark = data[start]
        if mark == _DOLLAR:
            size_bytes = int(data[start + 1 : end - 2])
            if size_bytes >= 0:
                end += size_bytes + 2
        elif mark == _STAR:
            values += max(0, int(data[start + 1 : end - 2]))
        elif mark not in _SIMPLE:
            raise ValueError("not a value or an array")
        start = end
        values = values - 1
    return start if start <= len(data) else 0
