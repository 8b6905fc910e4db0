"""The scripts and transactions that this node, as their leader, keeps aborting at a limit.

Some libraries swallow the error and try again for ever, as Laravel does with too many due jobs.
Nobody would notice that. So `WriteSetRequest` notes each stop here, and the node's report names the
key and the limit for the status, the console and an alert.
"""

import logging

from eraft import limits, quoting
from eraft.diagnosis.usage_records import StoppedScript, encode_name
from eraft.node.turn import Turn

logger = logging.getLogger("eraft.node")


class StoppedScripts:
    """Counts the recent stops by database and key."""

    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self._stops: dict[tuple[int, bytes], tuple[int, float, bytes]] = {}
        """By database and key: the number of stops, the time of the last one, and its reason."""

    def note(self, database: int, key: bytes, reason: bytes) -> None:
        """Count a stop. Without room, forget the key that has the fewest."""
        stops = self._recent()
        count, _, _ = stops.pop((database, key), (0, 0.0, b""))
        count += 1
        if len(stops) == limits.STOPPED_KEYS:
            del stops[min(stops, key=stops.__getitem__)]
        stops[database, key] = count, self._turn.now_s, reason
        if count == limits.STOPS_REPORTED:
            logger.warning(
                "scripts on key %s in db%d keep failing: %s; see docs/runbooks/script-stopped.md",
                *(quoting.shown(key), database, quoting.printable(reason)),
            )

    def repeated(self) -> tuple[StoppedScript, ...]:
        """Return the keys that need an operator."""
        return tuple(
            StoppedScript(database, encode_name(key), encode_name(reason), count)
            for (database, key), (count, _, reason) in self._recent().items()
            if count >= limits.STOPS_REPORTED
        )

    def _recent(self) -> dict[tuple[int, bytes], tuple[int, float, bytes]]:
        since_s = self._turn.now_s - limits.STOP_REMEMBERED_S
        self._stops = {
            name: (count, last_s, reason)
            for name, (count, last_s, reason) in self._stops.items()
            if last_s > since_s
        }
        return self._stops
