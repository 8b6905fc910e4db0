"""A lesson as plain text, for `eraft learn --text`: its events, and the logs of its nodes.

A *scene* is the function that scripts a lesson. Playing it gives a *trace*: events as sentences,
and *frames* with the states of the nodes. Each has its time in ms under the key "t".
"""

import textwrap
from typing import Any

from eraft import limits
from eraft.learn import Lesson, play
from eraft.learn.entries import NO_OP
from eraft.learn.sentences import beginning

WIDTH = 80
INDENT = " " * 10
KEY = (
    "The logs show each entry with its term: (2 x=1) is the write x=1 from term 2. An entry gets"
    " square brackets once its node knows that it is committed."
)

Nodes = dict[int, dict[str, Any]]


def tell(lesson: Lesson) -> None:
    """Print a lesson, with the logs at each step that its scene names and at the end."""
    trace = play(lesson).recording.trace()
    frames = trace["frames"]
    nodes = _nodes(frames[:1], 0)
    leaders = [node for node, it in nodes.items() if it["role"] == "leader"]
    print(lesson.question)
    for paragraph in (*lesson.text, KEY):
        print("\n" + textwrap.fill(paragraph, WIDTH, break_on_hyphens=False))
    print()
    _print_event(0, beginning(leaders, [node for node in nodes if node not in leaders]))
    for event in trace["events"]:
        _print_event(event["t"], event["text"])
        if event["is_step"]:
            _print_logs(frames, event["t"])
            print()
    end_ms = trace["until"]
    why = ": no lesson lasts longer" if end_ms == limits.LEARN_MS else ""
    _print_event(end_ms, f"This is the end{why}.")
    _print_logs(frames, end_ms)


def _print_event(at_ms: int, text: str) -> None:
    when = f"{at_ms:5} ms  "
    print(
        textwrap.fill(
            text, WIDTH, initial_indent=when, subsequent_indent=INDENT, break_on_hyphens=False
        )
    )


def _print_logs(frames: list[dict[str, Any]], at_ms: int) -> None:
    nodes = _nodes(frames, at_ms)
    if "groups" not in frames[0]:
        print(f"\n{_table('Log index', nodes)}")
    for gid, group in enumerate(frames[0].get("groups", []), 1):
        print(f"\n{_table(f'Group {gid} index', {it: nodes[it] for it in group['nodes']})}")


def _nodes(frames: list[dict[str, Any]], at_ms: int) -> Nodes:
    """Return all nodes at a moment. A frame has only the nodes that have changed."""
    past = (frame for frame in frames if frame["t"] <= at_ms)
    return {int(name): it for frame in past for name, it in frame.items() if name.isdigit()}


def _entries(node: dict[str, Any]) -> list[str]:
    """Return a cell for each index of a node's log."""
    cells = ["[snapshot]"] * node["snapshot"]["index"]
    for index, (term, label) in enumerate(node["log"], len(cells) + 1):
        entry = f"{term} {label or NO_OP}"
        cells.append(f"[{entry}]" if index <= node["commit"] else f"({entry})")
    return cells


def _table(title: str, nodes: Nodes) -> str:
    """Return the logs as a table. Columns that do not fit continue in another table."""
    rows = {
        f"Node {number} {it['role'].replace('_', '-')}": _entries(it)
        for number, it in nodes.items()
    }
    last = max(map(len, rows.values()))
    if not last:
        return f"{INDENT}All logs are empty."
    rows = {title: [str(index + 1) for index in range(last)], **rows}
    head_width = max(map(len, rows)) + 3
    cell_width = max(len(cell) for cells in rows.values() for cell in cells) + 2
    columns = max(1, (WIDTH - len(INDENT) - head_width) // cell_width)

    def line(head: str, cells: list[str]) -> str:
        entries = "".join(cell.ljust(cell_width) for cell in cells)
        return f"{INDENT}{head:{head_width}}{entries}".rstrip()

    return "\n\n".join(
        "\n".join(line(head, cells[first : first + columns]) for head, cells in rows.items())
        for first in range(0, last, columns)
    )
