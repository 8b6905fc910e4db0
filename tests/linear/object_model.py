"""Sequential models of the replicated Counter, Dict and Queue, for the search of `checker.py`.

A call that has ended with TimeoutError has the result `WAITS`: at one moment it had to wait.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, ClassVar, Final

from tests.linear.checker import Operation, State

WAITS: Final = "waits"
Outcomes = Iterator[tuple[Any, Any]]
_READS: Final = ("get", "size", "wait_for_change")


@dataclass(slots=True, repr=False)
class ObjectCall(Operation):
    """A call of the method `name`. A subclass has a method of that name, with the state first."""

    INITIAL: ClassVar[Any] = None
    arguments: tuple[Any, ...] = ()

    @property
    def reads(self) -> bool:
        return self.name in _READS

    def outcomes(self, state: State) -> Iterator[tuple[Any, State]]:
        for result, after in getattr(self, self.name)(state[0], *self.arguments):
            yield result, (after, b"")

    def __repr__(self) -> str:
        return f"{self.name}{self.arguments} = {self.result!r}, {self.called} to {self.returned}"


class CounterCall(ObjectCall):
    """The state is the value."""

    INITIAL = 0

    def add(self, value: int, amount: int) -> Outcomes:
        yield value + amount, value + amount

    def get(self, value: int) -> Outcomes:
        yield value, value

    def wait_for_change(self, value: int, seen: int) -> Outcomes:
        yield WAITS if value == seen else value, value


Values = tuple[bytes | None, ...]


class DictCall(ObjectCall):
    """The keys are small numbers, and the state has the value of each. No value is set twice."""

    INITIAL = (None, None)

    def get(self, values: Values, key: int) -> Outcomes:
        yield values[key], values

    def size(self, values: Values) -> Outcomes:
        yield len(values) - values.count(None), values

    def wait_for_change(self, values: Values, key: int, seen: bytes | None) -> Outcomes:
        yield WAITS if values[key] == seen else values[key], values

    def set(self, values: Values, key: int, value: bytes) -> Outcomes:
        yield None, _with(values, key, value)

    def compare_and_set(self, values: Values, key: int, old: bytes | None, new: bytes) -> Outcomes:
        yield (True, _with(values, key, new)) if values[key] == old else (False, values)

    def pop(self, values: Values, key: int) -> Outcomes:
        yield values[key], _with(values, key, None)


def _with(values: Values, key: int, value: bytes | None) -> Values:
    return (*values[:key], value, *values[key + 1 :])


Lines = tuple[tuple[int, ...], frozenset[tuple[int, Any]]]


class QueueCall(ObjectCall):
    """The state has the queued items in their order, and each claimed item with its receipt.

    The model has no time, so any claimed item may be taken again. Leases need a check of their own.
    """

    INITIAL = ((), frozenset())

    @property
    def reads(self) -> bool:
        return self.name == "size"

    def size(self, lines: Lines) -> Outcomes:
        yield sum(map(len, lines)), lines

    def put(self, lines: Lines, item: int) -> Outcomes:
        queued, claimed = lines
        yield None, ((*queued, item), claimed)

    def get(self, lines: Lines) -> Outcomes:
        queued, claimed = lines
        yield (queued[0], (queued[1:], claimed)) if queued else (WAITS, lines)
        for claim in sorted(claimed):
            yield claim[0], (queued, claimed - {claim})

    def claim(self, lines: Lines, lease_s: float) -> Outcomes:
        """The model cannot predict a receipt, so it accepts the one that the call has got."""
        receipt = self.result[0] if isinstance(self.result, tuple) else None
        for item, (queued, claimed) in self.get(lines):
            if item == WAITS:
                yield WAITS, lines
            else:
                yield (receipt, item), (queued, claimed | {(item, receipt)})

    def ack(self, lines: Lines, receipt: Any) -> Outcomes:
        queued, claimed = lines
        left = frozenset(claim for claim in claimed if claim[1] != receipt)
        yield left != claimed, (queued, left)
