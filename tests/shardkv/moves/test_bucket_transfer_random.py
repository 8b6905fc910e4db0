"""Random steps of moves between two groups whose replicas lag and crash, against a dict."""

from dataclasses import dataclass
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from eraft import limits
from eraft._impl import hashing, resp
from eraft.shardkv.moves import bucket_export
from eraft.shardkv.ownership import MARKED, Run, State
from eraft.shardkv.shard_state_machine import NotOwned
from eraft.types import BUCKETS
from tests.hot.parsing import command
from tests.shardkv.group import WHOLE_SPACE
from tests.shardkv.replicated import Replicated

pytestmark = pytest.mark.system


KEYS = sorted((b"k%d" % number for number in range(6)), key=hashing.bucket_of)
PLACES = [hashing.bucket_of(key) for key in KEYS]
ENDS = [place - 1 for place in PLACES[1:]] + [BUCKETS - 1]
"""The last bucket before the next key: all buckets from a key on move with it."""
KEY = st.sampled_from(KEYS)
SIDE = st.integers(0, 1)
TOKEN_MS = 30
"""For so long a token is known here: several periods pass during a move."""


@pytest.fixture(autouse=True)
def _short_periods(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "TOKEN_MS", TOKEN_MS)


@dataclass
class Move:
    """An open move, as the config table has it; `src` and `dst` are numbers of groups."""

    epoch: int
    start: int
    end: int
    src: int
    dst: int
    cancelling: bool = False


class Moving(RuleBasedStateMachine):
    """Clients write to whichever group serves a key; each step of a move may come at any time."""

    def __init__(self) -> None:
        super().__init__()
        self.groups = [Replicated(WHOLE_SPACE), Replicated(None)]
        self.owners = [0] * len(KEYS)
        """What the table says, by the place of the key."""
        self.model: dict[bytes, tuple[bytes, int]] = {}
        """Value and expiry time (0 for none)."""
        self.requests: dict[tuple[bytes, bytes], tuple[int, int]] = {}
        """By key and token: the first reply, and until when it is known."""
        self.epoch = 1
        self.moves: list[Move] = []
        """Those that are open, at most one from each group."""
        self.closed: list[Move] = []
        """Moves that the table has closed, while a group may still not know."""
        self.late: list[tuple[Move, list[list[bytes]]]] = []
        """Chunks that may be proposed again."""

    # Clients

    def serving(self, key: bytes) -> Replicated | None:
        bucket = hashing.bucket_of(key)
        found = [group for group in self.groups if group.led.state_machine.ownership.served[bucket]]
        assert len(found) < 2, "two groups serve a bucket"
        return found[0] if found else None

    def live(self, key: bytes) -> bytes | None:
        value, expiry_ms = self.model.get(key, (None, 0))
        return None if expiry_ms and expiry_ms <= self.groups[0].now_ms else value

    def write(self, *args: bytes) -> Any:
        """Execute a write; None if no group serves the key now."""
        group = self.serving(args[1])
        replies = [each.entry(list(args))[0] for each in self.groups if each is not group]
        assert all(isinstance(reply, NotOwned) for reply in replies)
        return None if group is None else group.entry(list(args))[0]

    @rule(key=KEY, value=st.sampled_from([b"a", b"bb", b"ccc"]), ttl_ms=st.sampled_from([0, 0, 3]))
    def set(self, key: bytes, value: bytes, ttl_ms: int) -> None:
        options = (b"PX", b"%d" % ttl_ms) if ttl_ms else ()
        if self.write(b"SET", key, value, *options) == resp.OK:
            self.model[key] = value, ttl_ms and self.groups[0].now_ms + ttl_ms

    @rule(key=KEY)
    def delete(self, key: bytes) -> None:
        reply = self.write(b"DEL", key)
        if reply is not None:
            assert reply == (self.live(key) is not None)
            self.model.pop(key, None)

    @rule(key=KEY)
    def append(self, key: bytes) -> None:
        self.appended(key, self.write(b"APPEND", key, b"+"))

    def appended(self, key: bytes, reply: int | None) -> None:
        if reply is not None:
            value = (self.live(key) or b"") + b"+"
            assert reply == len(value)
            self.model[key] = value, self.model[key][1] if self.live(key) is not None else 0

    @rule(key=KEY, token=st.sampled_from([b"a", b"b", b"c"]))
    def append_once(self, key: bytes, token: bytes) -> None:
        """Request something with a token, mostly not for the first time."""
        request = command(b"APPEND", key, b"+")
        reply = self.write(b"_ONCE", key, token, b"1", b"", request)
        now_ms = self.groups[0].now_ms
        first, until_ms = self.requests.get((key, token), (0, 0))
        if until_ms > now_ms:
            assert reply in (None, first)
        elif reply is not None:
            self.appended(key, reply)
            self.requests[key, token] = reply, now_ms + TOKEN_MS

    @rule()
    def flush(self) -> None:
        for group in self.groups:
            served = [key for key in KEYS if self.serving(key) is group]
            if group.entry([b"FLUSHALL"]) == [resp.OK]:
                for key in served:
                    self.model.pop(key, None)

    @rule(passed_ms=st.sampled_from([1, 1, 2, 3, 9]), side=SIDE)
    def wait(self, passed_ms: int, side: int) -> None:
        for group in self.groups:
            group.now_ms += passed_ms
        due = self.groups[side].led.state_machine.due(self.groups[side].now_ms, 2)
        if due:
            self.groups[side].entry(*due)

    # Replicas

    @rule(side=SIDE, number=st.integers(0, 1), entries=st.integers(0, 9))
    def lead(self, side: int, number: int, entries: int) -> None:
        """The follower applies some entries, then one of the two leads."""
        group = self.groups[side]
        follower = group.replicas[1 - group.leader]
        follower.catch_up(min(len(group.log), follower.applied + entries))
        group.leader = number

    @rule(side=SIDE, number=st.integers(0, 1), flush=st.booleans())
    def write_rows(self, side: int, number: int, flush: bool) -> None:
        replica = self.groups[side].replicas[number]
        replica.rows.write()
        if flush:
            replica.store.flush()

    @rule(side=SIDE, number=st.integers(0, 1), seed=st.integers(0, 9))
    def crash(self, side: int, number: int, seed: int) -> None:
        self.groups[side].replicas[number].crash(seed)

    @rule(side=SIDE)
    def install(self, side: int) -> None:
        group = self.groups[side]
        group.replicas[1 - group.leader].install(group.led)

    @rule(side=SIDE, number=st.integers(0, 1))
    def sweep(self, side: int, number: int) -> None:
        self.groups[side].replicas[number].state_machine.sweeper.advance()

    # The table

    @precondition(lambda self: len(self.moves) < 2)
    @rule(places=st.tuples(st.integers(0, len(KEYS) - 1), st.integers(0, len(KEYS) - 1)))
    def plan(self, places: tuple[int, int]) -> None:
        first, last = sorted(places)
        src = self.owners[first]
        while self.owners[last] != src or len(set(self.owners[first : last + 1])) > 1:
            last -= 1
        if all(move.src != src for move in self.moves):
            self.epoch += 1
            self.moves.append(Move(self.epoch, PLACES[first], ENDS[last], src, 1 - src))

    @precondition(lambda self: self.moves)
    @rule(which=SIDE)
    def cancel(self, which: int) -> None:
        self.moves[-which].cancelling = True

    def close(self, move: Move, *, done: bool) -> None:
        self.closed.append(move)
        self.moves.remove(move)
        if done:
            self.owners = [
                move.dst if move.start <= place <= move.end else owner
                for place, owner in zip(PLACES, self.owners, strict=True)
            ]

    # Steps of a move

    def run_of(self, move: Move, side: int) -> Run:
        """The first of the buckets, in a group's newest state."""
        return self.groups[side].led.state_machine.ownership.within(move.start, move.end)[0]

    def propose(self, side: int, name: bytes, *numbers: int) -> Any:
        return self.groups[side].entry([name, *(b"%d" % number for number in numbers)])[0]

    @precondition(lambda self: self.moves)
    @rule(which=SIDE, times=st.integers(1, 4))
    def advance(self, which: int, times: int) -> None:
        """Do what the leaders would do next."""
        move = self.moves[-which]
        for _ in range(times):
            if move in self.moves:
                self.step(move)

    def step(self, move: Move) -> None:
        source, target = self.run_of(move, move.src), self.run_of(move, move.dst)
        place = (move.start, move.end)
        if target.epoch == move.epoch and target.state == State.OWNED:
            self.close(move, done=True)
        elif move.cancelling:
            if target.epoch < move.epoch or target.state == State.IMPORTING:
                self.propose(move.dst, b"_CANCEL", move.epoch, move.src, *place)
            elif source.epoch == move.epoch and source.state == State.OWNED:
                self.close(move, done=False)
            else:
                self.propose(move.src, b"_RESUME", move.epoch, move.dst, *place, 1)
        elif target.epoch < move.epoch:
            self.propose(move.dst, b"_IMPORT", move.epoch, move.src, *place)
        elif source.epoch < move.epoch:
            self.propose(move.src, b"_EXPORT", move.epoch, move.dst, *place)
        elif source.state == State.OWNED:
            assert target.state in (State.IMPORTING, State.GONE)
        elif source.state in MARKED:
            record = self.groups[move.dst].led.state_machine.imports[move.epoch]
            if record.passes > 1 and source.state == State.EXPORTING:
                self.propose(move.src, b"_FREEZE", move.epoch)
            elif record.frozen and not record.pass_start:
                assert self.propose(move.dst, b"_ACTIVATE", move.epoch) == resp.OK
            else:
                self.pull(move, 2, 2)

    @precondition(lambda self: self.moves)
    @rule(which=SIDE, limit_rows=st.integers(1, 3), arrive=st.integers(0, 3))
    def pull_early(self, which: int, limit_rows: int, arrive: int) -> None:
        self.pull(self.moves[-which], limit_rows, arrive)

    def pull(self, move: Move, limit_rows: int, arrive: int) -> None:
        """Read a page and propose its first chunks; the others may come late."""
        record = self.groups[move.dst].led.state_machine.imports.get(move.epoch)
        if record is None or self.run_of(move, move.src)[2:4] not in (
            (State.EXPORTING, move.epoch),
            (State.FROZEN, move.epoch),
        ):
            return
        source = self.groups[move.src].led
        source.rows.write()
        run = source.state_machine.ownership.within(move.start, move.end)[0]
        page = bucket_export.read(
            source.state_machine.rows,
            source.state_machine.clock_ms,
            run,
            copied=record.copied,
            upto=record.upto,
            cursor=record.cursor,
            limit_bytes=1 << 20,
            limit_rows=limit_rows,
        )
        number, cursor = record.chunks, record.cursor
        chunks = page.rows or [None]  # a chunk for each row
        for row, until in zip(chunks, [*page.cursors[:-1], page.until], strict=True):
            last_chunk = row is chunks[-1]
            number += 1
            numbers = (
                record.pass_start or source.applied,
                source.applied,
                source.state_machine.flushed(move.epoch),
                page.last and last_chunk,
                run.state == State.FROZEN,
                row is not None,
            )
            head = [b"_CHUNK", b"%d" % move.epoch, b"%d" % number, cursor, until]
            commands = [[*head, *(b"%d" % number for number in numbers)]]
            if row is not None:
                commands.append(row)
            self.late.append((move, commands))
            if number <= record.chunks + arrive:
                replies = self.groups[move.dst].entry(*commands, work_bytes=1)
                assert all(reply in (resp.OK, 0, 1) for reply in replies)
            cursor = until

    @precondition(lambda self: self.late)
    @rule(data=st.data())
    def pull_late(self, data: st.DataObject) -> None:
        """A chunk arrives late, mostly one that has the right number."""
        fitting = [
            (move, commands)
            for move, commands in self.late
            if move in self.moves
            and (record := self.groups[move.dst].led.state_machine.imports.get(move.epoch))
            and commands[0][2:4] == [b"%d" % (record.chunks + 1), record.cursor]
        ]
        move, commands = data.draw(st.sampled_from(fitting or self.late))
        self.groups[move.dst].entry(*commands, [b"_ACTIVATE", b"%d" % move.epoch])

    @precondition(lambda self: self.moves)
    @rule(which=SIDE, name=st.sampled_from([b"_FREEZE", b"_ACTIVATE", b"_RESUME"]))
    def step_early(self, which: int, name: bytes) -> None:
        """Steps that the state machines have to refuse where they would do harm."""
        move = self.moves[-which]
        if name == b"_FREEZE":
            self.propose(move.src, name, move.epoch)
        elif name == b"_ACTIVATE":
            self.propose(move.dst, name, move.epoch)
        elif move.cancelling:
            self.propose(move.src, name, move.epoch, move.dst, move.start, move.end, 0)

    @precondition(lambda self: self.closed)
    @rule(data=st.data())
    def hear_that_it_is_closed(self, data: st.DataObject) -> None:
        self.hear(data.draw(st.sampled_from(self.closed)))

    def hear(self, move: Move) -> None:
        source, target = self.run_of(move, move.src), self.run_of(move, move.dst)
        place = (move.start, move.end)
        if source.epoch == move.epoch and source.state == State.FROZEN:
            assert self.propose(move.src, b"_RELEASE", move.epoch) == resp.OK
        if target.epoch == move.epoch and target.state == State.IMPORTING:
            assert self.propose(move.dst, b"_CANCEL", move.epoch, move.src, *place) == resp.OK

    # What must hold

    @invariant()
    def equal_replicas_have_equal_digests(self) -> None:
        for group in self.groups:
            first, second = group.replicas
            if first.applied == second.applied:
                assert first.rows.digest == second.rows.digest
                assert first.state_machine.imports == second.state_machine.imports

    @rule(key=KEY)
    def read(self, key: bytes) -> None:
        group = self.serving(key)
        if group is not None:
            assert group.read(b"GET", key) == self.live(key)

    def teardown(self) -> None:
        """Let the moves end, and read everything."""
        for move in self.closed:
            self.hear(move)
        for _ in range(100):
            for move in self.moves[:]:
                self.step(move)
        assert not self.moves
        for key in KEYS:
            assert self.serving(key) is not None
            self.read(key)
        for key, token in list(self.requests):
            self.append_once(key, token)
        for group in self.groups:
            for replica in group.replicas:
                replica.catch_up(len(group.log))
        self.equal_replicas_have_equal_digests()


TestMoving = Moving.TestCase
TestMoving.settings = settings(
    max_examples=200,
    stateful_step_count=60,
    suppress_health_check=list(HealthCheck),
)
