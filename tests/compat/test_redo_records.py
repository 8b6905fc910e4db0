"""A node that was killed in a staged write or a spill may be started with a later release."""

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


def test_spilled_pages_are_undone() -> None:
    """The rows are as 0.18.0 writes them. Never change them."""
    older, spilled = (bytes.fromhex(f"00000001 04 0005 {it:016x}") for it in (8, 9))
    undo = bytes.fromhex("00000001 0f 0005 0000000000000009")
    store = MemoryStore()
    store.write({older: b"page", spilled: b"page", undo: b""})
    rows = ReplicaRows(store, 1)
    rows.recover()
    rows.write()
    assert dict(store.scan(b"", b"\xff")) == {older: b"page"}
