"""The Raft core: consensus without a clock, sockets, threads or unseeded randomness.

`RaftReplica` is one replica of one Raft group. Its *host* is the code that owns it, such as
`node/replica/replica.py`. The host passes in messages, ticks, proposals and completed disk writes.
The replica *hands out* the resulting work as data (`Ready`), and the host carries that out. The
same inputs always give the same outputs.

The algorithm is that of the Raft paper (Ongaro and Ousterhout, "In Search of
an Understandable Consensus Algorithm", extended version) with, from Ongaro's
dissertation: pre-vote (section 9.6), leader stickiness and check-quorum (4.2.3
and 6.2), membership changes with learners and joint consensus (chapter 4),
leadership transfer (3.10), snapshots (chapter 5), reads without log writes
(6.4) and by a lease (6.4.1), and a leader that writes to its own disk in parallel
with its followers (10.2.1).

Where to read on:

* `raft_replica`: what a host can call. It extends `rules`, the "Rules for Servers"
  of figure 2 of the paper, which extend `state`, the "State" of that figure.
* `ready`: what a host has to do, and in which order. `reasons`: why roles change, and why a replica
  refuses something.
* `leader`: replication and commitment, on top of `progress`, the flow control per
  peer. `follower`: how a follower accepts entries.
* `quorum` and `confchange`: what a configuration decides, and how it changes.
* `read_index` and `lease`: how reads are confirmed. `durability`: what is on disk.
* `fast_path`: the steady state, by the same rules but without a `Ready`.

Names of methods: a verb in the imperative makes the replica do something
(`propose`, `campaign`, `restore`); `on_...` tells it that something has
happened (`on_persisted`, `on_unreachable`).
"""

from eraft._impl import entry_log as _log
from eraft.raft.config import Config, Role
from eraft.raft.lease import Leasing
from eraft.raft.old_names import RaftGroup
from eraft.raft.raft_replica import RaftReplica
from eraft.raft.ready import (
    Fetch,
    PeerStatus,
    Ready,
    Restored,
    RoleChange,
    SnapshotOffer,
    Status,
)
from eraft.raft.reasons import Cause, Reason, Refusal

__all__ = [
    "Cause",
    "Config",
    "EntryLog",
    "Fetch",
    "Leasing",
    "PeerStatus",
    "RaftGroup",
    "RaftReplica",
    "Ready",
    "Reason",
    "Refusal",
    "Restored",
    "Role",
    "RoleChange",
    "SnapshotOffer",
    "Status",
]

EntryLog = _log.EntryLog
"""The log of one replica in memory: a base, and the encoded entries after it."""
