"""The entries that replicas stop or refuse by the weight of their replies, for `record.py`."""

from eraft import features
from tests.compat.entries import Entry
from tests.compat.record_batches import batch, encoded
from tests.compat.recorded import Recorded


def weighed() -> list[Entry]:
    """Batches that end just before their room and just at it, and an entry that uses its room."""
    group = Recorded("weighed replies")
    group.configure(protocol=features.WEIGHED_REPLIES)
    for number, size_bytes in enumerate(range(1_048_238, 1_048_242), start=1):
        line = f"SETRANGE #k {size_bytes - 1} x | LPOP #k | GET #none | GET #k | INCR #n"
        group.entry(batch(1, 1, number, encoded(line)))
    group.clients("SETRANGE k 16777215 x | RPUSH l a b")
    group.clients(" | ".join(["GETEX k"] * 15 + ["LPOP l", "GETEX k", "LPOP l", "INCR n"]))
    return group.entries


PARTS = (weighed,)
