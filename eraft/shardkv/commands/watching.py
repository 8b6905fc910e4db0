"""WATCH, which reads the versions of keys: see `shardkv/watching.py`.

MULTI, EXEC, DISCARD and UNWATCH have no keys, so the node handles them by itself.

The *version* of a key is the index of the entry that changed it last. The keys arrive as the keys
of their rows in the store, in which the client's key begins at `NAME_OFFSET`.
"""

from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.watching import Watched, watch_key
from eraft.storage.rows import NAME_OFFSET

transaction = CommandGroup("transactions", "transaction")


@transaction.look(
    "WATCH key [key ...]",
    "2.2.0",
    "Lets the next transaction fail if the keys have changed",
    flags="noscript loading stale fast allow_busy",
)
def watch(view: View, keys: list[bytes]) -> Watched:
    # This raises if an entry is half applied, and the node tries again later. Otherwise the rest of
    # that entry could change a key without changing its version.
    view.await_entry()
    versions = {key[NAME_OFFSET:]: watch_key(view, key) for key in keys}
    # The 0 stands for the epoch of the bucket, which `ShardStateMachine.read` fills in.
    return Watched(0, versions, sum(map(len, versions)))
