"""The cache of MOVED replies, which the parsers send without asking the router again.

The slow path adds a bucket's reply when it first redirects a command. Later commands on that bucket
are then redirected by the compiled parser alone. The cache is cleared when routing changes.
"""

from __future__ import annotations

from eraft._impl import resp
from eraft.node.routing.router import Router


class Redirects:
    """The last redirection of each bucket, until routing changes.

    It may be outdated for a tick. That does no harm: a redirected command is not executed, and the
    parser redirects no command that this node serves itself.
    """

    def __init__(self, router: Router) -> None:
        self._router = router
        self._state: object = None
        """The table and the leaders from which the redirections follow."""
        self._replies: dict[bool, dict[int, bytes]] = {False: {}, True: {}}

    def of(self, encrypted: bool) -> dict[int, bytes]:
        """Return the encoded redirections by bucket, for clients with or without TLS."""
        return self._replies[encrypted]

    def add(self, bucket: int, encrypted: bool, reply: resp.ReplyError) -> None:
        """Remember where the router sends the commands of a bucket."""
        self._replies[encrypted][bucket] = resp.encode_one(reply, 2)

    def clear(self) -> None:
        """Empty the cache, so that the router is asked again."""
        for replies in self._replies.values():
            replies.clear()

    def check(self, now_s: float) -> None:
        """Empty the cache if a leader or the config table has changed."""
        if not any(self._replies.values()):
            return
        router = self._router
        state = router.table, [router.leader(gid, now_s) for gid in router.table.groups]
        if state != self._state:
            self._state = state
            self.clear()
