"""One node without I/O: its replicas, log, routing and connections.

Start reading at `node.py`. From top to bottom; imports point downwards only:

admin/             the admin port, for operators
monitoring/        status, metrics, health and the console's data
inbound.py         dispatch of frames from other nodes
thawing.py         what a node gives up after it has stood still
assembly.py        makes the parts of a node, and connects them
replica_events.py  the reactions of a node to the events of its replicas
node.py            the events of the shell, and the two halves of a turn
ticking.py         the ticks of all replicas, spread over turns
lease_switch.py    the setting `lease-reads`, as it takes effect for the replicas
leading/           membership changes, leadership transfers, planning of moves
placement/         creation, removal and recovery of this node's replicas
moves/             migration of buckets (hash slots) between groups
clients/           the connections of Redis clients
relay_leader/      the leader's side of the relay: batches of other nodes
execution/         the leader's work on a command, in both modes
tickets/           blocked commands, between their front and their leader
relay/             the front's side: commands go to the leader of their database
commands/          server commands, which a node answers without its groups
scripts/           the loaded scripts and functions
statistics/        statistics of commands, errors and keys
tracking/          client-side caching: invalidations of the keys that this node's clients have read
events/            pub/sub: messages from the logs of all groups to this node's subscribers
table/             the config table: this node's copy, its requests, the metaserver's replica
routing/           the node that serves each bucket
shards/            the data groups that serve clients, or a state machine of the user's program
snapshots/         snapshot transfer between nodes
replica/           the replica of one group on this node, of any kind
disk/              group commit to the log, writes and flushes of the state store
peers/             the other nodes: handshakes, gossip, outgoing frames
session/           the state of a client: its pending replies, transaction and memory
auth/              authentication of users, and the ACL log
turn.py            the clock, the work budgets of a turn, and the replicas that have work
outputs.py         the record and the frames that a turn gives the shell
options.py         the settings of a node
skipped_commands.py  the logged commands that an operator has set aside
wrong_mode.py      the errors for a client that expects the other mode
timings.py         the node's latency histograms, and the SLOWLOG
histogram.py       a histogram of durations
tls_expiry.py      expiry of the node's certificates
"""
