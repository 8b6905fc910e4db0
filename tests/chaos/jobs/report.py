"""The result of a run of a job library: a row of a table, and the story of each unlucky job."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from tests.chaos.jobs.application import Journal

_RUN = ("Library", "Route", "Patience", "Jobs", "Faults", "Kills")
_COLUMNS = (*_RUN, "Lost", "Set aside", "Late", "Twice", "Errors", "Exits")
HEAD = f"| {' | '.join(_COLUMNS)} |\n{'|-' * len(_COLUMNS)}|"


class Scenario(NamedTuple):
    library: str
    route: str
    is_patient: bool = True
    """Whether the nodes have the patience of the guide, or none."""
    kinds: tuple[str, ...] = ()
    """Of the jobs; by default, all that the library has."""
    old_tree: Path | None = None
    """A built checkout of an earlier eraft, which the nodes run until they are upgraded."""


class Round(NamedTuple):
    """A fault and the jobs that it has met."""

    name: str
    fault: str
    hits_clients: bool
    began_s: float
    batch: slice
    """Of the acknowledged jobs."""


@dataclass
class Report:
    scenario: Scenario
    journal: Journal
    rounds: list[Round] = field(default_factory=list)
    held: dict[str, str] = field(default_factory=dict)
    """The key of each job that had to wait for its library's recovery."""
    places: dict[str, str] = field(default_factory=dict)
    """The key of each job that is in one at the end."""
    set_aside: dict[str, str] = field(default_factory=dict)
    """The dead list of each job that is in one."""
    without_result: dict[str, object] = field(default_factory=dict)
    """The stored result of each job that has run, but lacks the right one."""
    stuck: str = ""
    kills: int = 0
    errors: int = 0
    exits: int = 0

    @property
    def lost(self) -> list[str]:
        return [it for it in self.journal.missing() if it not in self.set_aside]

    @property
    def late(self) -> list[str]:
        return [it for it in self.held if self.journal.runs[it]]

    @property
    def passed(self) -> bool:
        return not self.lost and not self.stuck

    def twice(self, batch: slice = slice(None)) -> list[str]:
        return [it for it in self.journal.acknowledged[batch] if self.journal.runs[it] > 1]

    def was_requeued(self, job: str) -> bool:
        """Return whether the library has put a job back, as Celery does when it reconnects."""
        return any("requeued" in it.text for it in self.journal.events[job])

    def row(self) -> str:
        library, route, is_patient, *_ = self.scenario
        outcomes = map(len, (self.lost, self.set_aside, self.late, self.twice()))
        sizes = (len(self.journal.acknowledged), len(self.rounds), self.kills, *outcomes)
        cells = (library, route, "yes" if is_patient else "no", *sizes)
        return "| " + " | ".join(map(str, (*cells, self.errors, self.exits))) + " |"

    def details(self) -> list[str]:
        lines = [f"STUCK: {self.stuck}"] if self.stuck else []
        lines += [f"LOST {self._story(it)}; in {self.places.get(it, 'no key')}" for it in self.lost]
        lines += [f"set aside {self._story(it)}; in {key}" for it, key in self.set_aside.items()]
        lines += [f"late {self._story(it)}; from {self.held[it]}" for it in self.late]
        for job, result in self.without_result.items():
            lines.append(f"without its result {self._story(job)}; stored is {result!r}")
        for it in self.rounds:
            if twice := self.twice(it.batch):
                lines.append(f"twice after {it.name}: {', '.join(twice)}")
        return lines

    def _story(self, job: str) -> str:
        """Return the events of a job, with times from the beginning of its batch's fault."""
        events, acknowledged = sorted(self.journal.events[job]), self.journal.acknowledged
        met = next((it for it in self.rounds if job in acknowledged[it.batch]), None)
        name, began_s = (met.name, met.began_s) if met else ("no fault", events[0].at_s)
        return f"{job} ({name}): " + ", ".join(f"{at - began_s:+.2f} s {it}" for at, it in events)
