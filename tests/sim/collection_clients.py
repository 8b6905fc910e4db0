"""Clients that use collections of all types, and whose histories have to be linearizable."""

from __future__ import annotations

from itertools import count

from eraft.shardkv.tickets.returns import PLAIN_POPS
from eraft.shardkv.tickets.takes import ZREM
from tests.linear.checker import FLUSHES, Operation, explain
from tests.sim.callers import WITHOUT_TICKET, Call, Caller, Form
from tests.sim.check_state import Violation
from tests.sim.clients import Histories
from tests.sim.collection_commands import TYPES, CollectionCommands, gathers
from tests.sim.portable_random import PortableRandom

KEYS = 3
OPEN_WRITES = 4
"""The checker tries every order of the writes without a reply. So a history gets no more."""
STATES_LIMIT = 20_000
PAUSE_US = (10_000, 250_000)
ECHO_US = (0, 20_000)
"""So soon after a write a read follows, which may find the write partly applied."""
LONGEST = 8
"""The most commands in a transaction or a script, unless it only adds elements."""


class Episode:
    """A few keys with one history. It ends when too many outcomes are unknown."""

    def __init__(self, rng: PortableRandom, prefix: bytes, kind: str) -> None:
        self.keys = [prefix + b"%d" % number for number in range(KEYS)]
        self.kind = kind
        self.commands = CollectionCommands(rng, self.keys, kind)
        self.calls: list[Call] = []
        self.last: Call | None = None
        """The newest attempt to read and delete all keys."""

    @property
    def open_writes(self) -> list[Call]:
        """The writes that may still take effect."""
        return [it for it in self.calls if not (it.known or it.refused or it.reads)]

    def check(self, flushes: list[Operation]) -> None:
        """Raise Violation unless the history is linearizable."""
        calls = [call for call in self.calls if not call.refused]
        begun = min((call.called for call in calls), default=0)
        found = explain(
            [*calls, *(it for it in flushes if it.returned > begun)], limit=STATES_LIMIT
        )
        if found:
            raise Violation(f"linearizable: the history of {self.keys} is not:\n{found}")


class CollectionClients:
    """Two writers and a READONLY reader on the bucket of a key."""

    def __init__(self, histories: Histories, tag: bytes, number: int, rng: PortableRandom) -> None:
        """Make the clients from `number` on."""
        self._world = world = histories.world
        self._histories = histories
        self._tag = b"{%b}" % tag
        self._rng = rng
        self.callers = [Caller(world, histories, number + it, rng, it == 2) for it in range(3)]
        self.episodes: list[Episode] = []
        self._numbers = count(rng.randrange(len(TYPES)))
        self.has_tiny_budget = False
        self.pops_return = False
        """Whether the element of a pop outside of a transaction may return to its key."""
        self._over = False
        self._begin_episode()

    def start(self) -> None:
        """Let all clients send until `stop`."""
        for caller in self.callers:
            self._think(caller)

    def stop(self) -> None:
        """Send nothing more."""
        self._over = True

    def finish(self) -> bool:
        """Try to read and delete all keys; return whether that is done."""
        caller = self.callers[0]
        for it in self.callers:
            it.look()
        left = [it for it in self.episodes if it.last is None or not it.last.known]
        if not caller.waiting:
            for episode in left:
                self._end(caller, episode)
        return not left

    def check(self) -> None:
        """Raise Violation unless all histories are linearizable."""
        history = self._histories.of_key[self._histories.texts[0]]
        flushes = [operation for operation in history if operation.name in FLUSHES]
        for episode in self.episodes:
            episode.check(flushes)

    def _begin_episode(self) -> None:
        number = next(self._numbers)
        prefix = b"%b%d." % (self._tag, number)
        self.episodes.append(Episode(self._rng, prefix, TYPES[number % len(TYPES)]))

    def _end(self, caller: Caller, episode: Episode) -> None:
        episode.last = Call.of(episode.commands.last(), Form.TRANSACTION)
        self._send(caller, episode, [episode.last])

    def _think(self, caller: Caller) -> None:
        if self._over:
            return
        rng = self._rng
        caller.look()
        if rng.random() < 0.01:
            caller.leave("by chance")
        if caller.readonly:
            self._read(caller)
        elif not caller.waiting:
            self._write(caller)
        self._world.later(rng.within(PAUSE_US), 0, self._think, caller)

    def _read(self, caller: Caller) -> None:
        if not caller.waiting and not self._over:
            self._send(caller, self.episodes[-1], [self._draw_read()])

    def _write(self, caller: Caller) -> None:
        rng, episode = self._rng, self.episodes[-1]
        ended = [it for it in self.episodes[:-1] if it.last is None or it.last.refused]
        room = OPEN_WRITES - len(episode.open_writes)
        if room <= 0:
            self._begin_episode()
        elif ended and rng.random() < 0.3:
            self._end(caller, ended[0])
        else:
            calls = [self._draw_write() for _ in range(min(room, rng.choice((1, 1, 2))))]
            calls.insert(rng.randint(0, len(calls)), self._draw_read())
            self._send(caller, episode, calls)
            self._world.later(rng.within(ECHO_US), 0, self._read, self.callers[-1])

    def _send(self, caller: Caller, episode: Episode, calls: list[Call]) -> None:
        episode.calls += calls
        caller.call(self._tag, calls)

    def _draw_read(self) -> Call:
        commands = self.episodes[-1].commands
        form = self._rng.choice((*Form, Form.ALONE, Form.ALONE))
        return Call.of([commands.read() for _ in range(1 if form is Form.ALONE else 3)], form)

    def _draw_write(self) -> Call:
        rng, episode = self._rng, self.episodes[-1]
        commands = episode.commands
        if rng.random() < 0.2:
            return Call.of(commands.growth(), rng.choice((Form.TRANSACTION, Form.SCRIPT)))
        form = rng.choice((*Form, Form.ALONE))
        drawn = [commands.write()]
        # The checker tries every member for a SPOP without a reply.
        if episode.kind == "set" and not episode.open_writes and rng.random() < 0.3:
            drawn = [commands.fill_in("SPOP key")]
        if self.has_tiny_budget and rng.random() < 0.3:
            drawn = [commands.gathering()]
        for _ in range(0 if form is Form.ALONE else rng.randrange(LONGEST)):
            drawn.append(rng.choice((commands.read, commands.write))())
        if form is Form.ALONE and self.pops_return and drawn[0][0] in PLAIN_POPS:
            form = Form.TRANSACTION  # this model knows no returns; that of the queues does
        if form is Form.TRANSACTION and self.has_tiny_budget and any(map(gathers, drawn)):
            form = Form.SCRIPT  # the model knows no transaction of which a part is refused
        call = Call.of(drawn, form)
        if self.pops_return and any(it[0] == ZREM or it[0] in PLAIN_POPS for it in drawn):
            call.script = WITHOUT_TICKET
        return call
