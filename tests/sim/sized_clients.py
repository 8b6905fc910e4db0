"""Clients that overfill databases with small sizes, and an operator who changes these sizes.

`sized_keys.py` checks each reply, and `check_sizes.py` knows what the declarations allow.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Generator, Iterator
from itertools import count, islice

from tests.sim.check_sizes import SizeCheck
from tests.sim.check_state import Violation
from tests.sim.clients import ABORTED, NOT_EXECUTED, TOO_EARLY, Histories
from tests.sim.commands import Refusal, Reply
from tests.sim.link import Link
from tests.sim.portable_random import PortableRandom
from tests.sim.sized_keys import Key, Request
from tests.sim.world import World

DATABASES = (5, 6)
SIZE_BYTES = (3_000, 8_000)
POLICIES = ("allkeys", "volatile", "volatile", "noeviction")
UNSIZED_SHARE = 0.1
CHANGES = 8
"""The operator sets the sizes at most so often in a seed."""
CHANGE_PAUSES_US = ((300_000, 3_000_000), (2_000_000, 10_000_000))
WRITERS = 3
KEYS = 24
"""Of each writer. Together they need a few times the size."""
TTL_SHARES = (0.3, 0.7, 0.95)
LENGTHS = (1, 2, 4, 8, 16)
SAME_KEY_SHARE = 0.3
LEAVE_SHARE = 0.05
POLL_US = (2_000, 40_000)
PAUSE_US = (0, 200_000)
CALM_PIPELINES = 8
"""Each writer sends so many once the faults have ended."""
SHRINK_US = 5_000_000
OOM = b"OOM command not allowed when used memory > 'maxmemory'."
_UNKNOWN = (b"TIMEOUT", b"LOADING", TOO_EARLY)
"""After these errors the state of the keys or of the connection is unknown."""


class Writer:
    """A client with keys of its own in one database."""

    def __init__(
        self, world: World, rng: PortableRandom, check: SizeCheck, name: str, ttl_share: float
    ) -> None:
        self.counts: Counter[str] = Counter()
        """The evictions and the refusals that it has met."""
        self.is_calm = False
        """Whether the faults have ended, so that each request has to be answered."""
        self._world = world
        self._rng = rng
        self._check = check
        self._name = name
        self._link = Link(world, rng, check.database)
        self._new_keys = (Key(f"{name}:{it}".encode(), rng, ttl_share) for it in count())
        self._keys = list(islice(self._new_keys, KEYS))
        self._given_up: list[Key] = []
        self._pops_return = any(
            it.service.context.redeliver == "all" for it in world.nodes.values()
        )

    def write(self) -> Iterator[None]:
        """Send a random pipeline. It also deletes the keys that this client has given up."""
        rng = self._rng
        unknown = [it for it in self._keys if not it.is_known]
        self._given_up += unknown
        self._keys = [it if it.is_known else next(self._new_keys) for it in self._keys]
        keys = [rng.choice(self._keys)]
        for _ in range(rng.choice(LENGTHS) - 1):
            keys.append(keys[-1] if rng.random() < SAME_KEY_SHARE else rng.choice(self._keys))
        yield from self._send([it.draw() for it in keys] + _deletions(unknown))
        if rng.random() < LEAVE_SHARE:
            self._link.hang_up()

    def calm_down(self) -> None:
        """Called when the faults have ended. They may have broken the connection."""
        self._link.hang_up()
        self.is_calm = True

    def empty(self) -> Iterator[None]:
        """Read each key once more, and delete all."""
        yield from self._send([Request(it, [it.read()]) for it in self._keys])
        yield from self._send(_deletions(self._keys + self._given_up))

    def is_refused(self) -> Generator[None, None, bool]:
        """Push to a new list, and return whether that gets OOM."""
        key = next(it for it in self._new_keys if it.type == "list")
        self._keys.append(key)
        before = self.counts["refusals"]
        yield from self._send([Request(key, [key.add()])])
        return self.counts["refusals"] > before

    def _send(self, requests: list[Request]) -> Iterator[None]:
        world, link = self._world, self._link
        while not (yield from link.connect()) or link.node_id in world.checks.destroyed:
            link.hang_up()
            yield
        sent_us = world.now_us
        world.trace(f"{self._name} at node {link.node_id} asks: {', '.join(map(str, requests))}")
        replies = yield from link.exchange(*(words for it in requests for words in it.commands))
        for index, request in enumerate(requests):
            length = len(request.commands)
            own, replies = replies[:length], replies[length:]
            world.trace(f"{self._name} hears for {request}: {own[-1:]}")
            errors = [it for it in own if isinstance(it, Refusal)]
            if len(own) < length or any(it.startswith(_UNKNOWN) for it in errors):
                self._give_up(requests[index:], errors)
                return
            if errors:
                self._on_error(request, errors[0], sent_us)
            else:
                self._on_reply(request, own[-1], sent_us)

    def _give_up(self, requests: list[Request], errors: list[Refusal]) -> None:
        if self.is_calm:
            what = f"{self._name} gets {errors or 'no reply'} for {requests[0]}"
            raise Violation(f"no timeouts: {what}, and {self._check}")
        for request in requests:
            request.key.is_known = False
        self._link.hang_up()

    def _on_error(self, request: Request, error: bytes, sent_us: int) -> None:
        if error.startswith(OOM):
            if not request.grows:
                raise Violation(f"removals work: {request} gets {error!r}")
            self._check.on_oom(str(request), sent_us)
            self.counts["refusals"] += 1
        elif not (error.startswith(NOT_EXECUTED) or error.endswith(ABORTED)):
            raise Violation(f"answers: {self._name} gets {error!r} for {request}")
        request.key.was_refused = True

    def _on_reply(self, request: Request, reply: Reply, sent_us: int) -> None:
        key = request.key
        if key.is_known and key.on_reply(request, reply, sent_us, self._check.may_evict):
            self.counts["evictions"] += 1
        if self._pops_return and any(it.words[0] == b"LPOP" for it in request.steps):
            key.is_known = False
        if request.grows:
            self._check.on_written(sent_us)


class SizedClients:
    """An `Application` with one or two databases."""

    def __init__(self, histories: Histories, rng: PortableRandom) -> None:
        self.limits: dict[str, object] = {"MIN_DATABASE_BYTES": SIZE_BYTES[0]}
        self._world = world = histories.world
        self._rng = rng
        checks = [SizeCheck(world, it) for it in DATABASES[: rng.choice((1, 2))]]
        self._writers = {check: self._writers_of(check) for check in checks}
        self._words = {check.database: self._draw_word(check.database) for check in checks}
        """The words of the setting, by database."""
        self._change_pause_us = rng.choice(CHANGE_PAUSES_US)
        self._is_stopped = self._is_finishing = False
        self._running = 0
        world.setting_revisions += CHANGES

    @property
    def counts(self) -> Counter[str]:
        """The evictions and the refusals that the clients have met."""
        return sum((it.counts for its in self._writers.values() for it in its), Counter())

    def start(self) -> None:
        self._run(self._operate())
        for check, writers in self._writers.items():
            check.start()
            for writer in writers:
                self._run(self._write(writer))

    def stop(self) -> None:
        self._is_stopped = True

    def finish(self) -> bool:
        if not (self._running or self._is_finishing):
            self._is_finishing = True
            for check, writers in self._writers.items():
                self._run(self._finish(check, writers))
        return not self._running

    def check(self) -> None:
        """Do nothing: each reply was checked when it came."""

    def _writers_of(self, check: SizeCheck) -> list[Writer]:
        ttl_share = self._rng.choice(TTL_SHARES)
        names = (f"sized{check.database}.{number}" for number in range(WRITERS))
        return [Writer(self._world, self._rng, check, it, ttl_share) for it in names]

    def _run(self, script: Iterator[None]) -> None:
        self._running += 1
        self._resume(script)

    def _resume(self, script: Iterator[None]) -> None:
        if next(script, script) is script:
            self._running -= 1
        else:
            self._world.later(self._rng.within(POLL_US), 0, self._resume, script)

    def _pause(self, pause_us: tuple[int, int]) -> Iterator[None]:
        end_us = self._world.now_us + self._rng.within(pause_us)
        while self._world.now_us < end_us and not self._is_stopped:
            yield

    def _draw_word(self, database: int) -> str:
        rng = self._rng
        word = f"{database}={rng.within(SIZE_BYTES)}:{rng.choice(POLICIES)}"
        return "" if rng.random() < UNSIZED_SHARE else word

    def _operate(self) -> Iterator[None]:
        link = Link(self._world, self._rng, 0)
        for _ in range(CHANGES):
            if self._is_stopped:
                return
            setting = " ".join(self._words.values())
            self._world.trace(f"* database-sizes is set to {setting!r}")
            is_set = yield from link.ask([b"CONFIG", b"SET", b"database-sizes", setting.encode()])
            link.hang_up()
            yield from self._pause(self._change_pause_us if is_set else PAUSE_US)
            database = self._rng.choice(list(self._words))
            self._words[database] = self._draw_word(database)

    def _write(self, writer: Writer) -> Iterator[None]:
        while not self._is_stopped:
            yield from writer.write()
            yield from self._pause(PAUSE_US)

    def _finish(self, check: SizeCheck, writers: list[Writer]) -> Iterator[None]:
        """Without faults, a database keeps its size or refuses, and deletions end a refusal."""
        for writer in writers:
            writer.calm_down()
            for _ in range(CALM_PIPELINES):
                yield from writer.write()
        if not (yield from self._shrinks(check, 1)):
            may_stay = check.declared.policy != "allkeys"
            if not (may_stay and (yield from writers[0].is_refused())):
                raise Violation(f"back to its size: {check}")
        for writer in writers:
            yield from writer.empty()
        if not (yield from self._shrinks(check, 0.5)) or (yield from writers[0].is_refused()):
            raise Violation(f"deletions make room: {check}")

    def _shrinks(self, check: SizeCheck, share: float) -> Generator[None, None, bool]:
        """Wait until a database is down to a share of its size; return whether that happens."""
        end_us = self._world.now_us + SHRINK_US
        while self._world.now_us < end_us:
            yield
            if check.used_bytes <= share * check.declared.size_bytes:
                return True
        return False


def _deletions(keys: list[Key]) -> list[Request]:
    return [Request(it, [it.delete()]) for it in keys]
