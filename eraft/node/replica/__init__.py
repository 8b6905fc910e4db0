"""A group's replica on this node: Raft core, log, state machine, and pending requests.

Start with `replica.py`, which ends with the hooks for the kinds of replicas.
The kinds are `ShardReplica` and `HostedReplica` in `node/shards/`, and `MetaReplica` in
`node/table/`. `replica_host.py` is all that a replica sees of its node.

The parts: `proposals.py` and `applying.py` for writes, `read_queue.py` for reads,
`member_changes.py` and `group_members.py` for changes of the group, `install.py` for snapshots.
`divergence.py` compares the replicas' states, and `isolation.py` takes a faulty replica out.
`bulk.py` chooses connections, and `disk_space.py` says whether a group takes writes. `role_log.py`
logs elections, and `skipping.py` entries that cannot be applied. `lease_switch.py` turns lease
reads on and off. `snapshots/` transfers snapshots between nodes.
"""
