"""The interface of clients that run beside the usual ones in seeds of standalone mode."""

from __future__ import annotations

from typing import Protocol

from tests.sim.clients import Histories
from tests.sim.portable_random import PortableRandom


class Application(Protocol):
    """Some clients with checks of their own, which raise Violation."""

    limits: dict[str, object]
    """The limits that differ in this seed, by name."""

    def __init__(self, histories: Histories, rng: PortableRandom) -> None:
        """Make the clients. Nothing else draws from `rng`."""

    def start(self) -> None:
        """Called before the first fault."""

    def stop(self) -> None:
        """Called after the last fault."""

    def finish(self) -> bool:
        """Called at each tick once all is repaired. Return whether the clients are done."""

    def check(self) -> None:
        """Called when the clients are done."""
