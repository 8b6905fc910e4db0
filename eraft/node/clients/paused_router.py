"""Routing while CLIENT PAUSE lasts. Otherwise commands pass no check for a pause."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from eraft._impl import resp
from eraft.node.commands.pause import Pause
from eraft.node.routing.router import Decision, Hold, Router, Serve

_REPLY: Final = resp.ReplyError(b"TRYAGAIN clients are paused")


@dataclass(slots=True, frozen=True)
class Paused(Hold):
    """A command has to wait for the end of the pause."""

    reply: resp.ReplyError = _REPLY
    then: Serve | None = None
    """The decision without the pause, if it is about keys."""


class PausedRouter:
    """A stand-in for the node's router that holds the new commands which the pause stops."""

    def __init__(self, router: Router, pause: Pause) -> None:
        self._router = router
        self._pause = pause

    @property
    def protocol(self) -> int:
        """The version that the cluster uses."""
        return self._router.protocol

    @property
    def logs_transactions(self) -> bool:
        """Whether that version has transactions."""
        return self._router.logs_transactions

    def route(
        self, bucket: int, now_s: float, *, write: bool, readonly: bool, encrypted: bool
    ) -> Decision:
        """Decide as the node's router, but hold commands that this node serves after the pause."""
        decision = self._router.route(
            bucket, now_s, write=write, readonly=readonly, encrypted=encrypted
        )
        if isinstance(decision, Serve) and self._pause.stops(write):
            return Paused(then=decision)
        return decision
