"""Rate limit for the logging of refused connections."""

from eraft import limits


class RefusalLog:
    """Decides which refusals to log: a refused node dials again several times a second."""

    def __init__(self) -> None:
        self._logged: set[tuple[str, str]] = set()
        self._until_s = 0.0

    def should_log(self, who: str, why: str, now_s: float) -> bool:
        """Return whether to log a refusal.

        Each refusal is logged once in a period of limits.REFUSALS_AGAIN_S, and at most
        limits.REFUSALS_LOGGED different ones are.
        """
        if now_s >= self._until_s:
            self._logged.clear()
            self._until_s = now_s + limits.REFUSALS_AGAIN_S
        if (who, why) in self._logged or len(self._logged) == limits.REFUSALS_LOGGED:
            return False
        self._logged.add((who, why))
        return True
