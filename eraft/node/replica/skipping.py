"""Entries that a replica cannot apply: their report, and the commands that an operator skips.

If a command fails on every replica, its group is stuck. `report` then logs the position of that
command. The operator puts the position into `skip_commands`, and restarts the nodes. Each replica
then applies the entry with an error in the place of that command. `applying.py` calls both steps,
and docs/runbooks/stuck-group.md has the procedure.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Container
from contextlib import suppress

from eraft._impl import entry_log
from eraft.errors import InvariantViolation
from eraft.node.replica.skipped_commands import Position, parse
from eraft.raft.kinds import COMMANDS
from eraft.shardkv import logged_commands

logger = logging.getLogger("eraft.replica")


class Skipping:
    """The commands of one replica that the setting `skip_commands` names.

    The setting may name only entries that are in the log when the replica starts. If it names a
    later index, the replica applies no new entry at all. It could otherwise acknowledge a write at
    that index, and then skip that write after a crash.
    """

    def __init__(self, setting: str, gid: int, entries: entry_log.EntryLog, applied: int) -> None:
        self._gid = gid
        self._numbers: defaultdict[tuple[int, int], set[int]] = defaultdict(set)
        """The numbers of the commands to skip, by the index and term of their entry. The term
        matters because an uncommitted entry may be replaced by another one."""
        self.logged_index = entries.last_index
        self.ahead = ""
        """Why the replica may apply no entry behind `logged_index`, "" if it may."""
        for position in parse(setting):
            if position.gid != gid:
                continue
            if position.entry_index > entries.last_index:
                self.ahead = (
                    f"skip_commands has {position}, but its log ended at {entries.last_index} when"
                    " it started: correct the setting, see docs/runbooks/stuck-group.md"
                )
            elif why := _obstacle(position, entries, applied):
                logger.warning("group %d: skip_commands: %s is ignored: %s", gid, position, why)
            else:
                logger.warning("group %d: skip_commands: %s will not be executed", gid, position)
                index = position.entry_index
                self._numbers[index, entries.term(index)].add(position.number)
        self.last_index = max((index for index, _ in self._numbers), default=0)
        """The index of the last entry with skipped commands, 0 without any."""

    def payload(self, index: int, term: int, logged: bytes) -> bytes:
        """Return the payload to execute for an entry."""
        numbers = self._numbers.get((index, term))
        return logged_commands.skip(logged, numbers) if numbers else logged

    def positions(self) -> list[tuple[int, int, int]]:
        """Return index, term and number of each command that is skipped."""
        return [(*entry, it) for entry, numbers in self._numbers.items() for it in sorted(numbers)]

    def on_durable(self) -> None:
        """Called when the skips are durable, so that no restart applies these entries again."""
        logger.warning("group %d: skip_commands is done: remove it from this node", self._gid)

    def report(self, index: int, term: int, logged: bytes, failed_at: list[int]) -> None:
        """Tell the operator which command has raised; see `ShardStateMachine.failed_at`."""
        number = None
        with suppress(InvariantViolation):  # the entry is malformed
            if failed_at:
                skipped = self._numbers.get((index, term), ())
                number = logged_commands.number_at(logged, skipped, failed_at)
        logger.critical(
            "group %d is stuck at entry %d%s. Unless a replica has got past it, stop the nodes and"
            " set skip_commands: see `eraft log show --data-dir DIR %s` and"
            " docs/runbooks/stuck-group.md",
            self._gid,
            index,
            f", command {number}" if number else "",
            Position(self._gid, index, number) if number else f"{self._gid}:{index}",
        )


def warn_of_other_groups(setting: str, gids: Container[int]) -> None:
    """Warn of positions in groups of which this node has no replica when it starts."""
    for position in parse(setting):
        if position.gid not in gids:
            logger.warning(
                "skip_commands: %s is ignored: this node has no replica of group %d",
                position,
                position.gid,
            )


def _obstacle(position: Position, entries: entry_log.EntryLog, applied: int) -> str:
    """Return why a command cannot be skipped, "" if it can."""
    index = position.entry_index
    if index <= applied:
        return "the replica is past this entry"
    if entries.kind(index) != COMMANDS:
        return "the entry has no commands"
    try:
        count = sum(1 for _ in logged_commands.numbered(entries.payload(index)))
    except InvariantViolation as error:
        return str(error)
    return "" if position.number <= count else f"the entry's last command is number {count}"
