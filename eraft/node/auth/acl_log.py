"""The entries of ACL LOG: refusals for lack of a permission or of the right password.

Each node keeps its own log in memory, as `Authenticator.denials`. As in Redis, equal refusals that
follow each other closely share one entry, which counts them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from eraft import limits
from eraft.node.turn import Turn


@dataclass(slots=True)
class Denial:
    """Equal refusals within limits.DENIAL_S of each other."""

    reason: bytes
    """`auth`, `command`, `key` or `channel`."""
    context: bytes
    """`lua` in a script, `multi` while a transaction is queued, otherwise `toplevel`."""
    subject: bytes
    """The command, key or channel; `AUTH` for a wrong password."""
    user: bytes
    client: bytes
    """The connection of the last of these refusals, as CLIENT LIST shows it."""
    last_s: float
    count: int


class AclLog:
    """The last limits.DENIALS refusals."""

    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self._found: dict[tuple[bytes, ...], Denial] = {}
        """The entries by reason, context, subject and user. The newest one is at the end."""

    def __iter__(self) -> Iterator[Denial]:
        """Return the refusals, the last one first."""
        return reversed(self._found.values())

    def add(
        self,
        reason: bytes,
        subject: bytes,
        user: bytes,
        client: Callable[[], bytes],
        context: bytes = b"toplevel",
    ) -> None:
        """Note a refusal; `client` describes the connection."""
        now_s = self._turn.now_s
        subject = subject[: limits.DENIAL_BYTES]
        user = user[: limits.DENIAL_BYTES]
        key = reason, context, subject, user
        found = self._found.pop(key, None)
        count = 1
        if found is not None and now_s - found.last_s <= limits.DENIAL_S:
            count += found.count
        self._found[key] = Denial(*key, client(), now_s, count)
        if len(self._found) > limits.DENIALS:
            del self._found[next(iter(self._found))]

    def clear(self) -> None:
        """Forget all refusals."""
        self._found.clear()
