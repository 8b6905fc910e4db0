"""Figures of a benchmark, and the goals that eraft has for them."""

from __future__ import annotations

from typing import NamedTuple


class Goal(NamedTuple):
    """A bound for a figure: an upper one, unless `at_least` is set."""

    bound: float
    at_least: bool = False

    def verdict(self, value: float | None) -> str:
        """Return the goal as text, with a mark if the value misses it."""
        met = value is not None and (value >= self.bound if self.at_least else value <= self.bound)
        return f"{'>=' if self.at_least else '<='} {self.bound:g}{'' if met else ' MISSED'}"


class Figure(NamedTuple):
    """A row of a report."""

    title: str
    goal: Goal | None = None
    relative: bool = False
    """Whether the goal is for the ratio of eraft's figure to that of the baseline."""


Figures = dict[Figure, float]
