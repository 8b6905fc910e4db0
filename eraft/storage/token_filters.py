"""Filters that recognize new idempotency tokens without a read from the store.

Nearly every token is new, so looking it up in RocksDB would be wasted. `eraft.shardkv.idempotency`
stores tokens by *periods* of the log's clock, and sets one bit in the period's filter for each
token. The store owns the filters, so that all groups of a node share their memory.
"""

from typing import Final

from eraft import limits

TOKEN_FILTER_BYTES = 4 * limits.MIB
"""The size of the filter for the tokens of one period."""
PERHAPS: Final = b"\xff"
"""A filter with all bits set, which says "perhaps" for every token. It serves for a period that
began before this process did."""
_PERIODS = 4
"""The node shares the filters of this many periods. The clocks of its groups rarely differ by that
many periods."""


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
