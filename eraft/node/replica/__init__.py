"""A group's replica on this node: Raft core, log, state machine, and pending requests.

Start with `replica.py`, which ends with the hooks that each kind of replica overrides. The kinds
are `ShardReplica` and `HostedReplica` in `node/shards/`, and `MetaReplica` in `node/table/`.

replica_host.py    all that a replica sees of its node
proposals.py       the proposed entries, and who waits for them
applying.py        applies committed entries
read_queue.py      the reads that wait for their read index
fast_path.py       takes the most common Raft messages without a turn
member_changes.py  proposes a change of the members, and `group_members.py` applies it
snapshots/         transfers snapshots between nodes, and `install.py` switches to one
divergence.py      compares the states of a group's replicas
isolation.py       takes a faulty replica out of its group
skipping.py        reports an entry that cannot be applied, and skips commands for an operator
bulk.py            chooses the connection for an append
disk_space.py      decides which writes a group takes while disks fill up
lease_switch.py    turns lease reads on and off
role_log.py        logs elections
"""
