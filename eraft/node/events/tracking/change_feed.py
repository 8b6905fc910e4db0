"""The receiving side of tracking: the changed keys, as they reach a node with tracking clients.

The node keeps asking each group's leader (`change_source.py`) for a *stream* of numbered frames
with the names of changed keys, and passes the names to the `TrackingTable`. A lost frame is never
repeated. If a stream begins, has a gap, or falls silent, the node invalidates all keys of its
clients instead.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass

from eraft import databases, limits
from eraft.node.events.tracking import change_frames
from eraft.node.events.tracking.tracking_table import TrackingTable
from eraft.node.routing.router import Router
from eraft.node.turn import Turn
from eraft.types import METASERVER_GID

TRACKING_LINGER_S = 10.0  # a node follows the changes for this long after its last tracking client


@dataclass(slots=True)
class _Cursor:
    """This node's position in the stream from the leader of a group."""

    heard_s: float
    leader: int = 0
    asked_s: float = 0.0
    stream: int | None = None
    """None until the first frame."""
    sequence: int = 0


class ChangeFeed:
    """Follows the groups whose keys this node's clients can read. `send` takes a request."""

    def __init__(
        self, turn: Turn, router: Router, table: TrackingTable, send: Callable[[int, bytes], None]
    ) -> None:
        self._turn = turn
        self._router = router
        self._table = table
        self._send = send
        self._cursors: dict[int, _Cursor] = {}
        self._wanted_until_s = 0.0
        self._waiting: list[tuple[float, Callable[[], None]]] = []
        """The callbacks of `follow`, each with the time at which it waits no longer."""

    @property
    def is_following(self) -> bool:
        """Whether the stream of each group has begun."""
        cursors = self._cursors
        return all(gid in cursors and cursors[gid].stream is not None for gid in self._groups())

    def follow(self, on_begun: Callable[[], None]) -> None:
        """Call back once `is_following`, or when that takes too long.

        It is safe for a client to begin tracking earlier, but it then loses its cache when a stream
        begins.
        """
        self._waiting.append((self._turn.now_s + limits.TRACKING_SILENT_S, on_begun))
        self.tick()

    def tick(self) -> None:
        """Ask the leaders to go on, and distrust the groups that are silent or gone."""
        now_s = self._turn.now_s
        if self._waiting or self._table.trackers:
            self._wanted_until_s = now_s + TRACKING_LINGER_S
        elif not self._cursors:
            return
        wanted = self._groups() if now_s < self._wanted_until_s else ()
        for gid in [it for it in self._cursors if it not in wanted]:
            del self._cursors[gid]
            self._table.invalidate_all()
        for gid in wanted:
            cursor = self._cursors.setdefault(gid, _Cursor(now_s))
            if now_s - cursor.heard_s > limits.TRACKING_SILENT_S:
                cursor.heard_s = now_s
                self._table.invalidate_all()
            leader = self._router.leader(gid, now_s)
            is_due = leader != cursor.leader or now_s - cursor.asked_s >= limits.TRACK_AGAIN_S
            if leader and is_due:
                cursor.leader = leader
                cursor.asked_s = now_s
                self._send(leader, change_frames.encode_track(gid))
        self._release()

    def on_changes(self, node_id: int, body: bytes) -> None:
        """Called with a frame of a stream; ProtocolError if it is malformed."""
        head, runs = change_frames.decode_changes(body)
        cursor = self._cursors.get(head.gid)
        if cursor is None or node_id != cursor.leader:
            return
        is_same = head.stream == cursor.stream
        # The frame is late. The gap that it left has already invalidated everything.
        if is_same and head.sequence <= cursor.sequence:
            return
        is_next = is_same and head.sequence == cursor.sequence + 1
        cursor.stream = head.stream
        cursor.sequence = head.sequence
        cursor.heard_s = self._turn.now_s
        if head.is_everything or not is_next:
            self._table.invalidate_all()
        else:
            # The origin names the client with NOLOOP that has changed these keys, or is 0.
            for origin, keys in runs:
                self._table.invalidate([self.name_of(key) for key in keys], origin)
        if self._waiting:
            self._release()

    def name_of(self, stored: bytes) -> bytes:
        """Return a key as clients know it. As in Redis, tracking knows no databases."""
        split = databases.split_key(stored) if self._router.standalone else None
        return stored if split is None else split[1]

    def _groups(self) -> Collection[int]:
        """Return the groups whose keys clients can read here: in cluster mode, the local ones."""
        router = self._router
        if router.standalone:
            return [gid for gid in router.table.groups if gid != METASERVER_GID]
        return router.groups.keys()

    def _release(self) -> None:
        """Call the callbacks of `follow` that need not wait any longer."""
        waiting = self._waiting
        while waiting and (waiting[0][0] <= self._turn.now_s or self.is_following):
            _, on_begun = waiting.pop(0)
            on_begun()
