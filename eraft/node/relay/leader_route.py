"""The node to which a front sends the commands of one bucket."""

from eraft.node.routing.router import Router
from eraft.node.turn import Turn


class LeaderRoute:
    """The router's choice, unless that node has named another one.

    The config table learns of a move only from the metaserver, which may be down.
    """

    def __init__(self, turn: Turn, router: Router, bucket: int) -> None:
        self._turn = turn
        self._router = router
        self._bucket = bucket
        self._routed = self._named = self._found = 0

    def find(self) -> int:
        """Return the node that probably serves the bucket, 0 if none is known."""
        if not self._found:
            routed = self._router.server_of(self._bucket, self._turn.now_s)
            if routed != self._routed:
                self._routed, self._named = routed, 0
            is_named = self._named and self._router.reachable(self._named)
            self._found = self._named if is_named else routed
        return self._found

    def forget(self) -> None:
        """Let `find` ask the router again."""
        self._found = 0

    def redirect(self, node_id: int) -> None:
        """Prefer this node until the router makes another choice; 0 for none."""
        self._named = node_id if node_id in self._router.table.nodes else 0
        self.forget()
