"""The sentences with which the lesson on sharding describes a move, and the routing of clients.

`shard_world.py` and `shard_node.py` add them to the story. In a result, `{}` stands for the node
that acts (see `story.Event`).
"""

from eraft._impl import frames
from eraft.learn.entries import name_of
from eraft.learn.network import Frame
from eraft.node.moves.move_frames import MoveOutcome, Page, Pull
from eraft.quoting import counted
from eraft.shardkv.ownership import State

STATES = {
    State.IMPORTING: (
        "Group {gid} notes in its log that it imports the bucket. It does not serve it yet, and"
        " asks group {peer} for the keys."
    ),
    State.EXPORTING: (
        "Group {gid} still serves the bucket. From now on it marks what changes there, for group"
        " {peer}."
    ),
    State.FROZEN: (
        "Group {gid} freezes the bucket: it executes no more commands on it, so that the last"
        " changes can follow."
    ),
    State.OWNED: "Group {gid} has all changes. It serves the bucket from now on.",
    State.GONE: "Group {gid} hears that group {peer} serves the bucket, and deletes its own copy.",
}
"""The sentence for each new state of a bucket in a group."""


def wanted(bucket: int, gid: int, *, changed: bool) -> str:
    """Describe an operator's request, and whether that is new to the config table."""
    wish = f"An operator wants bucket {bucket}, the one with x, in group {gid}."
    return f"{wish} {'The config table notes that.' if changed else 'It is there, or on its way.'}"


def copied(gid: int, rows: int, *, again: bool) -> str:
    """Describe the rows of a bucket that a group has imported, perhaps not for the first time."""
    keys = counted(rows, "key")
    return f"Group {gid} has copied {keys}{', changed since the first copy' if again else ''}."


def _wish(text: str) -> str:
    return f"write {text}" if text else "read x"


def moved(text: str, node_id: int) -> str:
    """Describe how a node redirects a client."""
    return f"Node {{}} sends the client that wants to {_wish(text)} to node {node_id}."


def held(text: str, *, frozen: bool) -> str:
    """Describe how a node holds a client that nobody can serve now."""
    why = "nobody serves the bucket now" if frozen else "it knows no leader that has the bucket"
    return f"Node {{}} lets the client that wants to {_wish(text)} wait: {why}."


def word_of(frame: Frame) -> str:
    """Return the short label under which the page draws a frame between two leaders."""
    # The target pulls, the source answers with a page of rows, and the target tells the outcome.
    if frame.kind == frames.MOVE_PULL:
        return "freeze!" if Pull.decode(frame.body).freeze else "rows?"
    if frame.kind == frames.MOVE_PAGE:
        page = Page.decode(frame.body)
        # `name_of` expects an entry, in which a timestamp of 8 bytes precedes the commands.
        return " ".join(name_of(bytes(8) + it.commands) for it in page.chunks) or "no change"
    return "I serve it" if MoveOutcome.decode(frame.body).activated else "I gave up"
