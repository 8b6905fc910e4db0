"""What the commands have told the operator about replicas, and the check that it is true."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from eraft.metaserver.replica_placement import REPLICAS
from eraft.types import METASERVER_GID

Voters = Mapping[int, list[str]]
"""The machines of each group."""

FEWER = re.compile(r"^(.*) ha(?:s|ve) (\d+) replicas? instead of (\d+)$", re.MULTILINE)
SINGLE = re.compile(r"^warning: this leaves a single copy of (.*), on ", re.MULTILINE)
UNDRAINED = re.compile(r"^(\w+) was drained, and now gets replicas again$", re.MULTILINE)
RESTORES = "eraft restores the number once"


class Told:
    """An operator's knowledge, which comes only from the output of commands."""

    def __init__(self, voters: Voters) -> None:
        self.drained: set[str] = set()
        self._counts = {gid: len(it) for gid, it in voters.items()}
        """The least number of replicas of each group."""
        self._promised: dict[int, int] = {}
        """The numbers that eraft has said it restores."""
        self._warned: set[int] = set()
        """The groups that may have a single copy."""

    def read(self, output: str) -> None:
        self.drained -= {*UNDRAINED.findall(output)}
        for named, count, wanted in FEWER.findall(output):
            for gid in self._groups(named):
                self._counts[gid] = int(count)
                if RESTORES in output:
                    self._promised[gid] = int(wanted)
        for named in SINGLE.findall(output):
            self._warned |= self._groups(named)

    def _groups(self, named: str) -> set[int]:
        """Return the groups that a text names. A long list ends with `and 3 more`."""
        data = {*self._counts} - {METASERVER_GID}
        found = data if "more" in named else {*map(int, re.findall(r"\d+", named))}
        return found | ({METASERVER_GID} if "metaserver" in named else set())

    def lacking(self, voters: Voters, running: Collection[str]) -> list[int]:
        """Return the groups that were promised replicas for which there is room now.

        Zones can keep a group from having more than three.
        """
        usable = {*running} - self.drained
        return [
            gid
            for gid, wanted in self._promised.items()
            if {*voters[gid]} <= usable and len(voters[gid]) < min(wanted, REPLICAS, len(usable))
        ]

    def check(self, voters: Voters) -> None:
        for gid, machines in voters.items():
            where = f"group {gid} is on {machines}"
            assert len({*machines}) == len(machines), where
            assert not self.drained & {*machines}, f"{where}, though {self.drained} are drained"
            told = self._counts.get(gid, 0)
            assert len(machines) >= told, f"{where}, but the operator was told of {told} replicas"
            if len(machines) > 1:
                self._warned.discard(gid)
            elif gid in self._counts:
                assert gid in self._warned, f"{where} without a warning"
            else:
                self._warned.add(gid)  # a new group, where only one machine is left
            self._counts[gid] = len(machines)
