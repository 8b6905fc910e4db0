"""The output of a turn, which `Node.drain` returns and the shell carries out."""

from dataclasses import dataclass, field

from eraft.node.prefetches import PrefetchBatch
from eraft.storage.write_ahead_log import WriteRequest


@dataclass(slots=True)
class Outputs:
    """Everything that one turn has produced.

    `frames` and `bulk` hold the encoded frames for the main and the bulk connection to each node,
    by node id and in order. One frame may consist of several pieces.

    The shell has the log writer make `record` durable, and then calls `Journal.on_durable`. If
    `flush` is set, it flushes the store off the event loop, and then calls `Node.on_store_flushed`.
    It has a thread read each of the `prefetches`, and then calls `Prefetching.on_prefetched`. If
    `peers_changed` is set, it updates its connections to the other nodes.
    """

    frames: dict[int, list[bytes]] = field(default_factory=dict)
    bulk: dict[int, list[bytes]] = field(default_factory=dict)
    record: WriteRequest | None = None
    peers_changed: bool = False
    flush: bool = False
    prefetches: list[PrefetchBatch] | None = None
