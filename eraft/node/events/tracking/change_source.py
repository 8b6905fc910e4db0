"""The leader's side of tracking: it streams the names of changed keys to the nodes that ask.

A node with tracking clients repeats its TRACK request (see `change_feed.py`). While any node asks,
the replica's rows record which keys change, and this module sends them in CHANGES frames. Each
request is also answered with an empty frame, which serves as a heartbeat.

A node gets the changed keys before the replies to the writes that it has relayed, because both take
the same connection.

An *origin* identifies a client with NOLOOP, which is not told of its own writes. A *run* is an
origin with the keys that it has changed (see `change_frames.py`).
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

_KEY_BYTES = 16  # the size of a key in a frame, besides its name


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
        # The rows record no changes yet, or a snapshot has replaced them.
        if shard.rows.changed is None:
            shard.rows.changed = []
            shard.on_keys_changed = partial(self._flush, gid)
            self._groups[gid] = shard.rows, {}
        self._flush(gid)
        _, streams = self._groups[gid]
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
        """Send the keys that have changed since the last call to all streams of a group."""
        rows, streams = self._groups[gid]
        if not rows.changed:
            return
        changed = rows.changed.copy()
        rows.changed.clear()
        # Without bodies, one empty frame tells each node to invalidate all keys.
        bodies = None if EVERYTHING in changed else _encode(changed)
        for node_id in streams:
            for runs in bodies or [b""]:
                self._tell(gid, node_id, runs, is_everything=bodies is None)

    def _tell(self, gid: int, node_id: int, runs: bytes, is_everything: bool) -> None:
        _, streams = self._groups[gid]
        stream = streams[node_id]
        stream.sequence += 1
        head = Head(gid, stream.id, stream.sequence, is_everything)
        self._send(node_id, change_frames.encode_changes(head, runs))


def _encode(changed: list[bytes | int]) -> list[bytes] | None:
    """Return the encoded runs of each frame, or None if there are too many keys for a turn."""
    frames: list[list[Run]] = [[]]
    frame_bytes = total_bytes = 0
    for origin, key in _with_origins(changed):
        size_bytes = len(key) + _KEY_BYTES
        total_bytes += size_bytes
        if total_bytes > limits.TRACKING_CHANGES_BYTES:
            return None
        frame_bytes += size_bytes
        if frame_bytes > limits.CHANGES_FRAME_BYTES:
            frames.append([])
            frame_bytes = size_bytes
        runs = frames[-1]
        if not runs or runs[-1][0] != origin:
            runs.append((origin, []))
        runs[-1][1].append(key)
    return [change_frames.encode_runs(runs) for runs in frames]


def _with_origins(changed: list[bytes | int]) -> Iterator[tuple[int, bytes]]:
    """Yield each changed key with its origin, without repeating a key within one run.

    In `changed`, a number is the origin of the keys that follow it.
    """
    origin = 0
    seen: set[bytes] = set()
    for item in changed:
        if isinstance(item, int):
            origin = item
            seen = set()
        elif item not in seen:
            seen.add(item)
            # The item is the key of a row. The name of the Redis key follows its prefix.
            yield origin, item[NAME_OFFSET:]
