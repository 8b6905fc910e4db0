"""The part of `record.py` for refusals, whose texts are stored with idempotency tokens."""

from eraft import features, limits
from tests.compat.entries import Entry
from tests.compat.recorded import Recorded, admitted, once, transaction

LONG_NAME = "n" * (limits.CONSUMER_NAME_BYTES + 1)


def _refusals(name: str, protocol: int) -> list[Entry]:
    """Limits that a command meets alone and in a transaction, and the idle time of a key."""
    group = Recorded(name)
    group.configure(protocol=protocol)
    group.clients(f"XADD s 1 f v | SETRANGE {{s}}large {limits.REPLY_SIZE_BYTES} x")
    too_long = f"XGROUP CREATE s {LONG_NAME} 0"
    requests = [
        *admitted("GETDEL {s}large | LCS {s}large {s}large"),
        transaction(f"INCR {{s}}n | {too_long} | OBJECT IDLETIME s | INCR s"),
    ]
    for number, request in enumerate(requests):
        group.entry(once(f"t{number}", request))
    return group.entries


def with_the_code_err() -> list[Entry]:
    return _refusals("refusals with ERR", features.COUNTED_RETURNS)


def with_the_code_refused() -> list[Entry]:
    return _refusals("refusals with REFUSED", features.REFUSAL_CODES)


PARTS = (with_the_code_err, with_the_code_refused)
