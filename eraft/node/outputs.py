"""The output of a turn: work for the shell."""

from dataclasses import dataclass, field

from eraft.node.prefetches import PrefetchBatch
from eraft.storage.write_ahead_log import WriteRequest


@dataclass(slots=True)
class Outputs:
    """Everything that one turn produced.

    `frames` and `bulk` hold encoded frames per node id, in order, for the two
    connections to that node; a frame may be in several pieces. `record` is to
    be written and made durable by the log writer; `Journal.on_durable` is called then. With `flush`
    the store is to be flushed off the event loop, and `Node.on_store_flushed` called then.
    Each of `prefetches` is to be read by a thread, and `Prefetching.on_prefetched` called then.
    """

    frames: dict[int, list[bytes]] = field(default_factory=dict)
    bulk: dict[int, list[bytes]] = field(default_factory=dict)
    record: WriteRequest | None = None
    peers_changed: bool = False
    flush: bool = False
    prefetches: list[PrefetchBatch] | None = None
