"""A checker for the history of a key: is it linearizable (Herlihy and Wing 1990)?

The search is that of Wing and Gong, with Lowe's cache of visited states. An operation takes effect
at one moment between its call and its return. An operation of unknown outcome may take effect at
any moment after its call, or never. Operations of one connection take effect in the order of their
places.

A key that is set with a time to live expires at one moment, in a window that the caller knows, and
never comes back. That is one more operation, LAPSE, which takes effect after the write.

A transaction that was executed although its key was watched brings its WATCH along, as one more
operation. The key does not change between the two, even if it is the same again afterwards.

Declared commands, transactions and scripts may also have several keys of one bucket. These then
have one history together. A subclass of `Operation` may bring a model of its own, with several
possible outcomes: see `collection_model.py`.

The search is fast if all written values differ and none is the beginning of another (end them with
a separator), and if numbers are only incremented.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from heapq import heappop, heappush
from math import inf
from typing import Any

from eraft.shardkv.errors import INT64_MAX, INT64_MIN
from tests.linear import model

STATES_LIMIT = 2_000_000
_TRIAL_PARTS = 20

State = tuple[Any, bytes]
"""The value of the key, None if it does not exist, and the value whose write gave the key its
expiry time, empty without a TTL. For keys with `DECLARED` operations: their rows, and nothing."""
NOTHING: State = (None, b"")


class Undecided(AssertionError):
    """The search took too long. A history that is not decided has not passed."""


@dataclass(slots=True)
class Operation:
    """One command on the key or the keys, and its reply.

    All times are of the same clock. `returned` is infinite while the outcome is unknown. Commands
    that were certainly not executed do not belong into a history.

    `result` is bytes or None for GET and GETSET, bytes for GETRANGE (of the whole value), an int
    for INCR, and 1 or 0 for DEL, PERSIST, SETNX and SETXX, which says whether they took effect.
    Results of `BLIND` commands are ignored: lengths would make writes that are never read hard to
    order.

    Operations with the same `connection`, if it is not 0, were sent on one connection in the order
    of `position`, without waiting for replies.

    An operation with one of the names `DECLARED` is the command `args`, with whatever reply, or the
    transaction of the commands `parts`. Its keys can only have such operations and flushes.

    `lapses` is the window in which the key that a SETPX sets expires: its earliest and its latest
    moment.
    """

    name: str
    value: bytes
    called: float
    returned: float = inf
    result: Any = None
    connection: int = 0
    position: int = 0
    lapses: tuple[float, float] | None = None
    args: tuple[bytes, ...] = ()
    parts: tuple[model.Command, ...] = ()
    in_lua: bool = False
    """Whether a script has passed the reply on: numbers are doubles there."""
    watched: tuple[model.Command, Any] | None = None
    """A read of watched keys, and its reply: the transaction changes nothing once that differs."""
    watch: Operation | None = None
    """The WATCH of the key before a transaction that is known to have been executed."""
    tag: bytes = b""
    """The tag of the database in standalone mode. COPY, SORT and MEMORY USAGE depend on it."""

    @property
    def reads(self) -> bool:
        """Whether the operation never changes the key."""
        if self.parts:
            return all(map(model.reads, self.parts))
        return model.reads(self.args) if self.args else self.name in READS

    @property
    def known(self) -> bool:
        """Whether the operation is known to have taken effect."""
        return self.returned < inf

    def outcomes(self, state: State) -> Iterator[tuple[Any, State]]:
        """Yield each result that the operation can have in a state, with the state afterwards."""
        yield _execute(self, state)


READS = ("GET", "GETRANGE")
FLUSHES = ("FLUSHALL", "FLUSHDB", "FLUSHSOME")
"""FLUSHSOME may have spared the key: only the asked node knows which keys it has flushed."""
BLIND = ("SET", "SETPX", "APPEND", "LAPSE", "WATCH", *FLUSHES)
DECLARED = ("ANY", "READ")
"""Any declared command, or any that only reads."""
UNSURE = ("ANY", "WATCH", *FLUSHES)
"""Operations whose moment matters even if they change nothing now."""
DELETIONS = {"DEL", "LAPSE", *FLUSHES}


def execute(name: str, value: bytes, state: State) -> tuple[Any, State]:
    """Return the result of the command on a key in this state, and the key's new state.

    LAPSE is the end of the time to live that the write of `value` gave to the key.
    """
    text, expiry = state
    match name:
        case "SET":
            return None, (value, b"")
        case "SETPX":
            return None, (value, value)
        case "GET":
            return text, state
        case "GETRANGE":
            return text or b"", state
        case "WATCH":
            return None, state
        case "APPEND":
            return None, ((text or b"") + value, expiry)
        case "GETSET":
            return text, (value, b"")
        case "SETNX":
            return (1, (value, b"")) if text is None else (0, state)
        case "SETXX":
            return (0, state) if text is None else (1, (value, b""))
        case "INCR":
            number = int(text or b"0") + 1
            return number, (b"%d" % number, expiry)
        case "DEL":
            return int(text is not None), NOTHING
        case "PERSIST":
            return int(expiry != b""), (text, b"")
        case "FLUSHALL" | "FLUSHDB" | "FLUSHSOME":
            return None, NOTHING
        case "LAPSE":
            return None, NOTHING if expiry == value else state
    raise ValueError(f"the checker does not know {name}")


def _execute(op: Operation, state: State) -> tuple[Any, State]:
    if not op.args and not op.parts:
        return execute(op.name, op.value, state)
    rows = state[0]
    if op.watched is not None and model.execute(op.watched[0], rows, op.tag)[0] != op.watched[1]:
        return None, state
    results = []
    for command in op.parts or (op.args,):
        result, rows = model.execute(command, rows, op.tag)
        results.append(_from_lua(result) if op.in_lua else result)
    return results if op.parts else results[0], (rows, b"")


def explain(
    history: Iterable[Operation], initial: bytes | None = None, limit: int = STATES_LIMIT
) -> str:
    """Return "" if the history of a key, which began with the value `initial`, is linearizable.

    Otherwise return a text that shows how far the search came. Raise `Undecided` if the search
    needs more than `limit` states.
    """
    operations = list(history)
    likely = _without_unseen(operations)
    found = _Search(likely, initial).run(limit)
    if found and len(likely) < len(operations):
        found = _Search(operations, initial).run(limit)
    return found


def explain_all(histories: Mapping[bytes, Iterable[Operation]]) -> str:
    """Return "" if the history of every key is linearizable, otherwise the first that is not."""
    for key, history in histories.items():
        found = explain(history)
        if found:
            return f"the history of {key!r} is not linearizable:\n{found}"
    return ""


def _without_unseen(operations: list[Operation]) -> list[Operation]:
    """Leave out writes of unknown outcome whose value was never read: most are not needed.

    Those with a time to live stay, as they also show by the absence of the key.
    """
    seen = b"\n".join(op.result for op in operations if op.known and isinstance(op.result, bytes))
    return [op for op in operations if op.known or op.lapses or not op.value or op.value in seen]


def _lapse(write: Operation, window: tuple[float, float]) -> Operation:
    """Return the end of a write's time to live; it may never come if the write is unknown."""
    return Operation("LAPSE", write.value, window[0], window[1] if write.known else inf)


def _from_lua(result: Any) -> Any:
    """Return a reply as it is after a script has passed it on."""
    if isinstance(result, list):
        return [_from_lua(item) for item in result]
    if not isinstance(result, int):
        return result
    number = int(float(result))
    return number if number <= INT64_MAX else INT64_MIN


class _Values:
    """The written values, none of which should be the beginning of another."""

    def __init__(self, values: Iterable[bytes]) -> None:
        written = Counter(values)
        self._values = set(written)
        self._twice = {value for value, times in written.items() if times > 1}
        self._sizes = sorted({len(value) for value in self._values})

    def first_of(self, text: bytes | None) -> bytes:
        """Return the value that the text begins with, empty if that is ambiguous."""
        found = [
            text[:size]
            for size in self._sizes
            if text is not None and len(text) >= size and text[:size] in self._values
        ]
        return found[0] if len(found) == 1 else b""

    def parts_of(self, text: bytes) -> list[bytes]:
        """Return the values that the text consists of, none if that is ambiguous.

        Leave out values that were written twice: the text does not say by which of the writes.
        """
        parts: list[bytes] = []
        step = 0
        while step < len(text):
            part = self.first_of(text[step : step + self._sizes[-1]]) if self._sizes else b""
            if not part:
                return []
            parts.append(part)
            step += len(part)
        return [part for part in parts if part not in self._twice]


Step = tuple[int, int, int, State]
"""A state of the search: known operations that took effect (lowest open one and mask), unknown
ones, state of the key."""


def _done(number: int, low: int, mask: int) -> bool:
    """Return whether a known operation has taken effect in a state of the search."""
    return number < low or bool(mask >> (number - low) & 1)


def _depth_first(_place: Step, _following: Step) -> int:
    return 0


def _frugal(step: Step, following: Step) -> int:
    """Only an unknown operation has a cost."""
    return following[:2] == step[:2]


class _Search:
    """Depth-first search over (operations that took effect, state of the key).

    Known operations are in the order of their calls. Those that took effect are all below `low`,
    and the ones in a mask from there on. For unknown operations a mask says which took effect, or
    no longer can.
    """

    def __init__(self, history: list[Operation], initial: bytes | None) -> None:
        self.initial: State = (initial, b"")
        history = history + [_lapse(op, op.lapses) for op in history if op.lapses]
        history += [op.watch for op in history if op.watch]
        self.known = sorted((op for op in history if op.known), key=lambda op: op.called)
        self.unknown = sorted(
            (op for op in history if not op.known and not op.reads),
            key=lambda op: op.called,
        )
        self._known_before: dict[int, int] = {}
        self._unknown_before: dict[int, int] = {}
        self._order_connections()
        self._order_lapses()
        self._pair_watches()
        self._find_hopes()

    def _order_connections(self) -> None:
        """Find what precedes each operation on its connection: the last known, all unknown ones."""
        connections: dict[int, list[tuple[int, Operation, int]]] = {}
        for operations in (self.known, self.unknown):
            for number, op in enumerate(operations):
                if op.connection:
                    connections.setdefault(op.connection, []).append((op.position, op, number))
        for members in connections.values():
            last, mask = -1, 0
            for _, op, number in sorted(members, key=lambda member: member[0]):
                self._known_before[id(op)] = last
                self._unknown_before[id(op)] = mask
                if op.known:
                    last = number
                else:
                    mask |= 1 << number

    def _order_lapses(self) -> None:
        """Let each known lapse follow its write."""
        writes = {op.value: number for number, op in enumerate(self.known) if op.lapses}
        for op in self.known:
            if op.name == "LAPSE":
                self._known_before[id(op)] = writes[op.value]

    def _pair_watches(self) -> None:
        """Find the numbers of each WATCH and its transaction."""
        numbers = {id(op): number for number, op in enumerate(self.known)}
        self._watches = [(numbers[id(op.watch)], numbers[id(op)]) for op in self.known if op.watch]

    def _watchers(self, low: int, mask: int) -> set[int]:
        """Return the transactions that are still to come, and whose WATCH has taken effect."""
        return {
            transaction
            for watch, transaction in self._watches
            if not _done(transaction, low, mask) and _done(watch, low, mask)
        }

    def _find_hopes(self) -> None:
        """Find the reads that can show early that a search has gone wrong.

        A value that was read consists of the values of a few writes, one after the other. From the
        first of these writes until the read, the key can only hold a beginning of that value.
        """
        names = {op.name for op in self.known + self.unknown}
        values = _Values(op.value for op in self.known + self.unknown if op.value)
        self._reading: dict[bytes, list[tuple[int, bytes]]] = {}
        self._empty: list[int] = []
        self._numbers: dict[int, list[int]] = {}
        for number, op in enumerate(self.known):
            if names <= {"INCR", "GET"}:
                if op.name == "INCR" or (op.result or b"0").isdigit():
                    minimum = op.result - 1 if op.name == "INCR" else int(op.result or b"0")
                    self._numbers.setdefault(minimum, []).append(number)
            elif op.name in READS and not op.result:
                if names.isdisjoint(DELETIONS):
                    self._empty.append(number)
            elif op.name in READS and "INCR" not in names:
                for value in values.parts_of(op.result):
                    self._reading.setdefault(value, []).append((number, op.result))
        self._values = values

    def run(self, limit: int) -> str:
        """Return "" if there is an order, otherwise the furthest state that was found.

        Behind one wrong step, a depth-first search tries all orders of the unknown operations. A
        frugal one avoids that, but is slow if many of them have taken effect. A greedy one finds
        the few of very many that explain a reply.
        """
        for cost in (_depth_first, _frugal, self._greedy):
            with suppress(Undecided):
                return self._run(limit // _TRIAL_PARTS, cost)
        return self._run(limit, _depth_first)

    def _greedy(self, step: Step, following: Step) -> int:
        """Prefer progress, and then recent unknown operations: most take effect soon, or never."""
        if following[:2] != step[:2]:
            return -len(self.unknown)
        called = bisect_right(self.unknown, self.known[step[0]].returned, key=lambda op: op.called)
        return 1 + called - (following[2] ^ step[2]).bit_length()

    def _run(self, limit: int, cost: Callable[[Step, Step], int]) -> str:
        """States come by the cost of their steps, and of equal ones the newest first."""
        start = (0, 0, 0, self.initial)
        heap = [(0, 0, start)]
        seen = {start}
        furthest = start
        while heap:
            spent, _, step = heappop(heap)
            if step[0] == len(self.known):
                return ""
            if step[0] > furthest[0]:
                furthest = step
            for following in self._after(*step):
                if following not in seen:
                    seen.add(following)
                    heappush(heap, (spent + cost(step, following), -len(seen), following))
            if len(seen) > limit:
                raise Undecided(f"no answer after {limit} states\n{self._show(furthest)}")
        return self._show(furthest)

    def _after(self, low: int, mask: int, gone: int, state: State) -> list[Step]:
        """Return the possible next steps: operations called before any other one returned."""
        known = self.known
        first_return = inf
        found = []
        watchers = self._watchers(low, mask)
        for number in range(low, len(known)):
            op = known[number]
            if op.called > first_return:
                break
            if mask >> (number - low) & 1:
                continue
            first_return = min(first_return, op.returned)
            before = self._known_before.get(id(op), -1)
            if before >= low and not mask >> (before - low) & 1:
                continue
            missing = self._unknown_before.get(id(op), 0) & ~gone
            taken = low, mask | 1 << (number - low), gone | missing
            if op.name == "FLUSHSOME":
                found.append((-op.returned, self._step(*taken, state)))
            for result, after in op.outcomes(state):
                if op.name not in BLIND and result != op.result:
                    continue
                step, same = self._step(*taken, after), after == state
                if same and not missing and (op.reads or op.name not in UNSURE):
                    return [step]  # it has changed nothing, as its reply shows, so it can come now
                if same or (watchers <= {number} and self._hopeful(state, op.value, step)):
                    found.append((-op.returned, step))
        for number, op in enumerate(self.unknown):
            if op.called > first_return or watchers:
                break
            before = self._known_before.get(id(op), -1)
            if gone >> number & 1 or (before >= low and not mask >> (before - low) & 1):
                continue
            missing = self._unknown_before.get(id(op), 0)
            for _, after in op.outcomes(state):
                step = (low, mask, gone | missing | 1 << number, after)
                if after != state and self._hopeful(state, op.value, step):
                    found.append((-inf, step))
        # Operations that returned first are tried first, so they come last.
        return [step for _, step in sorted(found, key=lambda op: op[0])]

    @staticmethod
    def _step(low: int, mask: int, gone: int, state: State) -> Step:
        while mask & 1:
            mask >>= 1
            low += 1
        return low, mask, gone, state

    def _hopeful(self, before: State, value: bytes, step: Step) -> bool:
        """Return False if writing `value` has removed for good what is still to be read."""
        low, mask, _, state = step

        def done(number: int) -> bool:
            return _done(number, low, mask)

        if before[0] is None and not all(done(number) for number in self._empty):
            return False
        if self._numbers:
            return all(done(number) for number in self._numbers.get(int(before[0] or b"0"), ()))
        for part in (value, self._values.first_of(before[0])):
            for number, text in self._reading.get(part, ()):
                if not done(number) and (state[0] is None or not text.startswith(state[0])):
                    return False
        return True

    def _show(self, step: Step) -> str:
        """Return the operations around the state in which the search ended."""
        low, mask, gone, state = step
        lines = [f"  the furthest order that was found leaves the value {state[0]!r}, before"]
        lines += [
            f"  {self.known[number]}"
            for number in range(low, min(len(self.known), low + 30))
            if not mask >> (number - low) & 1
        ]
        lines += [
            f"  {op} of unknown outcome"
            for number, op in enumerate(self.unknown)
            if not gone >> number & 1
        ][:20]
        return "\n".join(lines)
