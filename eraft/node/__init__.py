"""One node without I/O. Start reading at `node.py`, which drives all parts in each turn.

A command passes these folders, in this order:

clients/        a connection parses it and finds its handler; MULTI queues it
  session/      the client's state: its pending replies, transaction and memory
  auth/         the users, and their authentication
  commands/     server commands such as INFO end here: the node answers them by itself
routing/        the node that serves its bucket; in cluster mode, any other one answers MOVED
relay/          in standalone mode, the client's node sends it to the leader in a batch
relay_leader/   the leader takes that batch
tickets/        a blocking command goes this way instead, and its pop is confirmed here
admission/      whether a write enters the log, by which path, and how soon
  sizes/        the databases that have a size: their evictions, and the refusal of their writes
execution/      the leader executes a read, or runs a script or transaction on a write set
  scripts/      the loaded scripts and functions
shards/         a data group makes its next entry of the admitted writes
replica/        Raft replicates the entry, and each replica applies it; also snapshots
  peers/        the other nodes: outgoing frames, handshakes and gossip
  disk/         group commit to the log; later, the rows go to the state store
events/         the entry's messages reach subscribers, and its changes reach tracking clients

These folders are not on the way of a command:

table/          the config table: this node's copy, and the metaserver's replica
placement/      creation, removal and recovery of replicas; changes of members and leaders
moves/          migration of buckets (hash slots) between groups
monitoring/     status, metrics, health and the console's data
admin/          the admin port, for operators
legacy/         code that only older protocols need

These files connect the parts, or are shared by all of them:

assembly.py        makes the parts, and connects them
observers.py       the calls to the layers above the node
cluster_events.py  reacts to a new config table, and to new users
inbound.py         dispatches the frames of other nodes
replica_events.py  passes the events of replicas on
ticking.py         spreads the ticks of all replicas over turns
thawing.py         withdraws idempotent requests after the node has stood still
turn.py            the clock, the work budgets of a turn, and the replicas that have work
outputs.py         the record and the frames that a turn gives the shell
prefetches.py      the rows that the shell's threads are to read
options.py         the settings of a node
timings.py         latency histograms, and the SLOWLOG

`tests/test_layers.py` has the order in which these may import each other.
"""
