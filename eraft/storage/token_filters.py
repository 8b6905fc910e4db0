"""Filters that recognize new idempotency tokens without a read from the store."""

from typing import Final

from eraft import limits

TOKEN_FILTER_BYTES = 4 * limits.MIB  # of a node's filter for the tokens of TOKEN_MS
PERHAPS: Final = b"\xff"
"""The filter of a period that began before this process: it may have any token."""
_PERIODS = 4
"""The number of periods whose filters are shared. The clocks of groups mostly differ by less."""


class TokenFilters:
    """One bit field for each period, shared by all groups of a node.

    If the bit for the hash of a token is 0, there is no such row. No bit is ever cleared, and each
    group holds on to the filters that it uses. So they stay correct whatever other groups do.
    """

    def __init__(self) -> None:
        self._of_period: dict[int, bytearray] = {}

    def of(self, period: int) -> bytearray:
        """Return the filter for a group that has no tokens of the period yet."""
        found = self._of_period.get(period)
        if found is None:
            found = self._of_period[period] = bytearray(TOKEN_FILTER_BYTES)
            while len(self._of_period) > _PERIODS:
                del self._of_period[min(self._of_period)]
        return found
