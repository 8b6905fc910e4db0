"""The entries that replicas stop or refuse by the weight of their replies, for `record.py`."""

from eraft import features
from eraft._impl import resp
from eraft._shared.pending_replies import Counts
from eraft.shardkv.transactions import EXEC_VALUE
from tests.compat.entries import Entry
from tests.compat.record_batches import TAG, batch, encoded
from tests.compat.recorded import Recorded, transaction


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


def value_transactions() -> list[Entry]:
    """Transactions that begin with one value: alone, in a batch, and with a watched key."""
    group = Recorded("value transactions")
    group.configure(protocol=features.VALUE_TRANSACTIONS)
    group.clients("SET k old | HSET {k}h f v | RPUSH {k}l a")
    watched = group.state_machine.read([b"WATCH", b"k"], 0, 0, Counts())
    for line in ("GET k | SET k new", "HGET {k}h f | HDEL {k}h f", "GET {k}l | INCR {k}n"):
        for keys in (watched, None):
            group.entry([EXEC_VALUE, *transaction(line, keys)[1:]])
    relayed = [EXEC_VALUE, TAG, b"", encoded("GETDEL #k | SET #k new | HINCRBYFLOAT #h f 0.1")]
    group.entry(batch(1, 1, 1, resp.encode([relayed, relayed], 0, 2, 2)))
    return group.entries


PARTS = (weighed, value_transactions)
