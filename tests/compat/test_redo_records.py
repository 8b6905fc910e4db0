"""A node that was killed in a staged write may be started with a later release."""

from eraft.storage.replica_rows import MemoryStore, ReplicaRows

MARK = b"\0\0\0\1\x0e"
KEPT, DELETED = b"\0\0\0\1\1kept", b"\0\0\0\1\1gone"
RECORD = bytes.fromhex("00000002 00000009 00000009 00000003 ffffffff") + KEPT + DELETED + b"new"
"""As 0.7.0 writes it. Never change it."""


def test_a_committed_record_is_redone() -> None:
    store = MemoryStore()
    store.write({KEPT: b"old", DELETED: b"old", MARK: b"", MARK + b"\0\0\0\7": RECORD})
    rows = ReplicaRows(store, 1)
    rows.recover()
    rows.write_step()
    assert dict(store.scan(b"", b"\xff")) == {KEPT: b"new"}
