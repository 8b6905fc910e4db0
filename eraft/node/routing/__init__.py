"""Routing of buckets (hash slots) to nodes, and the cluster topology that clients see.

router.py           the node that serves a bucket. Start here
availability.py     whether this node is of use to clients, and which others are up
leader_zones.py     the nodes that are preferred as leaders

For cluster mode:
cluster_view.py     the replies to CLUSTER SLOTS, SHARDS, NODES and INFO
redirects.py        the cache of MOVED replies
masters.py          the clients that may have missed a change of masters
open_scans.py       the groups that each SCAN has to cover

For standalone mode:
master_choice.py    the node that all nodes name as the master to Sentinel's clients
sentinel_master.py  that master's address, and the events of a switch
database_sizes.py   the number of keys and of bytes in each database
"""
