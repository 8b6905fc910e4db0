"""The choice of the node to which a front sends the commands of one bucket.

The router follows the config table, which learns of a move only from the metaserver. That may be
down, so a node that no longer serves the bucket names its successor in its answer. `RelayQueue` and
`BucketSession` report such redirects here, and call `find` before they send.
"""

from eraft.node.routing.router import Router
from eraft.node.turn import Turn


class LeaderRoute:
    """The router's choice, unless a redirect has named another node."""

    def __init__(self, turn: Turn, router: Router, bucket: int) -> None:
        self._turn = turn
        self._router = router
        self._bucket = bucket
        self._routed = 0
        """The node that the router chose last, 0 for none."""
        self._named = 0
        """The node that a redirect has named since then, 0 for none."""
        self._found = 0
        """The cached result of `find`, 0 for none."""

    def find(self) -> int:
        """Return the node that probably serves the bucket, 0 if none is known."""
        if not self._found:
            routed = self._router.server_of(self._bucket, self._turn.now_s)
            if routed != self._routed:
                self._routed = routed
                self._named = 0
            is_named = self._named and self._router.reachable(self._named)
            self._found = self._named if is_named else routed
        return self._found

    def forget(self) -> None:
        """Drop the cached result, so that `find` asks the router again."""
        self._found = 0

    def redirect(self, node_id: int) -> None:
        """Prefer a node until the router changes its choice. 0 ends such a preference."""
        self._named = node_id if node_id in self._router.table.nodes else 0
        self.forget()
