"""Cluster bootstrap and membership changes, shared by `eraft cluster` and `eraft machine`.

`bootstrap.py` makes the groups of a new cluster and opens it, and `member_changes.py` adds, moves
and removes replicas and nodes. `eraft.metaserver.replica_placement` chooses the nodes for them.
"""
