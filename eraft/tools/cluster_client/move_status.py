"""The part of `eraft status` about buckets on their way to another group.

The table lists the *open* moves, which have begun, and the `wanted` owners of buckets whose moves
are still to come. A move copies rows in *passes*: first all, and then those that have changed.
"""

from __future__ import annotations

from typing import Any

from eraft import limits
from eraft.metaserver.parts import Move

TITLES = ("move", "buckets", "from", "to", "phase", "rows", "copied", "passes")


def open_moves(
    table: dict[str, Any], nodes: list[dict[str, Any]], led: set[int]
) -> list[dict[str, Any]]:
    """Return the open moves, each as the leader of its target reports it.

    The groups in `led` have a leader. The moves to the others wait for one.
    """
    found = {move["epoch"]: move for node in nodes for move in node.get("moves", ())}
    return [found.get(move[0]) or _unreported(Move(*move), led) for move in table["moves"]]


def _unreported(move: Move, led: set[int]) -> dict[str, Any]:
    """Return the row of a move of which the target's leader has not told anything yet."""
    waits = None if move.dst in led else f"group {move.dst} has no leader"
    phase = "begins" if move.dst in led else "waits"
    return {**move._asdict(), "phase": phase, "rows": 0, "bytes": 0, "passes": 0, "waits": waits}


def awaiting(table: dict[str, Any]) -> set[int]:
    """Return the groups to which buckets move, or are to move."""
    return {Move(*move).dst for move in table["moves"]} | {gid for _, _, gid in table["wanted"]}


def settings(table: dict[str, Any]) -> list[str]:
    """Return what operators have set for all moves."""
    lines = []
    if table["paused"]:
        lines.append("moves are paused; to go on: eraft meta resume")
    if table["move_bytes_per_s"]:
        lines.append(f"moves send each node at most {table['move_bytes_per_s']} bytes/s")
    return lines


def ended_moves(nodes: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the last moves that have ended, as the leaders of their sources remember them."""
    found = {move["epoch"]: move for node in nodes for move in node.get("moved", ())}
    return [found[epoch] for epoch in sorted(found)]


def cells(move: dict[str, Any]) -> tuple[str, ...]:
    """Return the line of an open move in a table with `TITLES`."""
    phase = f"{move['phase']}: {move['waits']}" if move["waits"] else move["phase"]
    return (
        str(move["epoch"]),
        f"{move['start']}-{move['end']}",
        str(move["src"]),
        str(move["dst"]),
        phase,
        str(move["rows"]),
        _in_mib(move["bytes"]),
        str(move["passes"]),
    )


def freezes(ended: list[dict[str, Any]]) -> str:
    """Return how long buckets were not served in the last moves, "" if there were none."""
    if not ended:
        return ""
    times = sorted(move["frozen_ms"] for move in ended)
    return (
        f"the last {len(times)} moves: their buckets were unavailable for"
        f" {times[len(times) // 2]} ms (median), {times[-1]} ms (longest)"
    )


def waits(moves: list[dict[str, Any]]) -> str:
    """Return the reasons for which open moves wait, "" if they go on."""
    return "; ".join(
        f"buckets {move['start']}-{move['end']}: {move['waits']}" for move in moves if move["waits"]
    )


def copied(moves: list[dict[str, Any]]) -> str:
    """Return how much the open moves have copied, "" if there are none."""
    size = _in_mib(sum(move["bytes"] for move in moves))
    return f"{size} copied in the moves under way" if moves else ""


def _in_mib(size_bytes: int) -> str:
    return f"{size_bytes / limits.MIB:.1f} MiB"
