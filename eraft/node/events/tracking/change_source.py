"""The leader's side of tracking: it streams the names of changed keys to the nodes that ask.

A node gets them before the replies to the writes that it has relayed, on the same connection.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from random import Random

from eraft import limits
from eraft.node.events.tracking import change_frames
from eraft.node.events.tracking.change_frames import Head, Run
from eraft.node.routing.router import Router
from eraft.node.turn import Turn
from eraft.shardkv.changed_keys import EVERYTHING
from eraft.storage.replica_rows import ReplicaRows
from eraft.storage.rows import NAME_OFFSET

_KEY_BYTES = 16  # of a key in a frame, besides its name


@dataclass(slots=True)
class _Stream:
    """The changes of one group, as one node gets them."""

    id: int
    sequence: int = 0
    asked_s: float = 0.0


class ChangeSource:
    """The streams from the groups that this node leads. `send` takes the body of a frame."""

    def __init__(
        self, turn: Turn, router: Router, random: Random, send: Callable[[int, bytes], None]
    ) -> None:
        self._turn = turn
        self._router = router
        self._random = random
        self._send = send
        self._groups: dict[int, tuple[ReplicaRows, dict[int, _Stream]]] = {}
        """By group: the rows that record their changes, and the streams by node."""

    def on_track(self, node_id: int, body: bytes) -> None:
        """Begin or prolong a node's stream; ProtocolError if the request is malformed.

        A replica that does not lead stays silent, as it may not learn of changes.
        """
        gid = change_frames.decode_track(body)
        shard = self._router.groups.get(gid)
        if shard is None or not shard.serving:
            return
        if shard.rows.changed is None:  # also the new rows from a snapshot
            shard.rows.changed, shard.on_keys_changed = [], partial(self._flush, gid)
            self._groups[gid] = shard.rows, {}
        self._flush(gid)
        streams = self._groups[gid][1]
        if node_id not in streams:
            streams[node_id] = _Stream(self._random.getrandbits(64))
        streams[node_id].asked_s = self._turn.now_s
        self._tell(gid, node_id, b"", is_everything=False)

    def tick(self) -> None:
        """End the streams that their nodes no longer ask for."""
        oldest_s = self._turn.now_s - limits.TRACKING_SILENT_S
        for gid, (rows, streams) in list(self._groups.items()):
            for node_id in [it for it in streams if streams[it].asked_s < oldest_s]:
                del streams[node_id]
            if not streams:
                rows.changed = None
                del self._groups[gid]

    def _flush(self, gid: int) -> None:
        rows, streams = self._groups[gid]
        if not rows.changed:
            return
        changed = rows.changed.copy()
        rows.changed.clear()
        bodies = None if EVERYTHING in changed else _encode(changed)
        for node_id in streams:
            for runs in bodies or [b""]:
                self._tell(gid, node_id, runs, is_everything=bodies is None)

    def _tell(self, gid: int, node_id: int, runs: bytes, is_everything: bool) -> None:
        stream = self._groups[gid][1][node_id]
        stream.sequence += 1
        head = Head(gid, stream.id, stream.sequence, is_everything)
        self._send(node_id, change_frames.encode_changes(head, runs))


def _encode(changed: list[bytes | int]) -> list[bytes] | None:
    """Return the runs for each of some frames, None if there are too many keys for a turn."""
    frames: list[list[Run]] = [[]]
    frame_bytes = total_bytes = 0
    for origin, key in _with_origins(changed):
        size_bytes = len(key) + _KEY_BYTES
        if (total_bytes := total_bytes + size_bytes) > limits.TRACKING_CHANGES_BYTES:
            return None
        if (frame_bytes := frame_bytes + size_bytes) > limits.CHANGES_FRAME_BYTES:
            frames.append([])
            frame_bytes = size_bytes
        runs = frames[-1]
        if not runs or runs[-1][0] != origin:
            runs.append((origin, []))
        runs[-1][1].append(key)
    return [change_frames.encode_runs(runs) for runs in frames]


def _with_origins(changed: list[bytes | int]) -> Iterator[tuple[int, bytes]]:
    """Yield each changed key with its origin: once, as long as the origin stays the same."""
    origin = 0
    seen: set[bytes] = set()
    for item in changed:
        if isinstance(item, int):
            origin, seen = item, set()
        elif item not in seen:
            seen.add(item)
            yield origin, item[NAME_OFFSET:]
