"""What compiled code reads of the node's objects has the same defaults in both implementations."""

from dataclasses import dataclass
from typing import Any


def test_a_budget_is_spent_when_nothing_is_left(twin: Any) -> None:
    budget = twin.base_classes.Budget(10)
    assert not budget.spent
    budget.left_bytes -= 10
    assert budget.spent


def test_a_session_keeps_its_fields_in_a_dataclass_with_slots(twin: Any) -> None:
    @dataclass(slots=True)
    class Session(twin.base_classes.SessionBase):  # type: ignore[name-defined, misc]
        name: str

        def __post_init__(self) -> None:
            twin.base_classes.SessionBase.__init__(self, 1.5)

    session = Session("one")
    assert (session.name, session.active_s, session.protocol) == ("one", 1.5, 2)
    session.active_s, session.protocol = 5.5, 3
    assert (session.active_s, session.protocol) == (5.5, 3)
    assert Session("two").protocol == 2


def test_the_others_begin_empty(twin: Any) -> None:
    turn = twin.base_classes.TurnBase(1, 2.5, 3.5, twin.base_classes.Budget(4))
    assert (turn.wall_ms, turn.now_s, turn.answer_s, turn.answer_budget.left_bytes) == (
        *(1, 2.5, 3.5),
        4,
    )
    assert not twin.base_classes.MemoryBase().scarce
    assert twin.base_classes.OwnershipBase().version == 0


def test_a_clock_runs_by_elapsed_time_and_has_an_end(twin: Any) -> None:
    clock = twin.base_classes.ClockBase(5.0)
    assert [clock.read(5.0), clock.read(7.25)] == [0, 2250]
    clock._ms = 1e300
    assert clock.read(5.0) == twin.base_classes.UNBOUNDED_MS - 1 == 2**63 - 1
