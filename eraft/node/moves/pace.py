"""Throttling of a move, so that it leaves time for clients."""

MOVE_COMMAND_S = 500e-6  # pause after a page, for each client command since the last one
MOVE_REST_S = 0.2  # max pause after a page


class Pace:
    """Pauses a move after each page for about as long as clients have waited because of the page.

    A pause is never longer than the page has taken. So a move has at least half of the time, and
    all of it while no client sends anything.
    """

    def __init__(self, served: int, now_s: float) -> None:
        """`served` is the number of client commands that both groups have executed so far."""
        self._served = served
        self._from_s = now_s

    def next_s(self, served: int, now_s: float) -> float:
        """Called with each pull; return when its page may be read."""
        meanwhile_s = (served - self._served) * MOVE_COMMAND_S
        rest_s = min(meanwhile_s, now_s - self._from_s, MOVE_REST_S)
        self._served = served
        self._from_s = now_s + max(rest_s, 0.0)
        return self._from_s
