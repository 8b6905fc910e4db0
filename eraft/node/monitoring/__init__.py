"""Status, metrics, health, and the problems of a cluster, for operators and the console.

Start with `cluster_watch.py`, which exchanges reports with the other nodes and owns the samplers in
`queues/` and `usage/`. `overview.py` and `metrics.py` present its results. `node_status.py` and
`health.py` describe this node alone.

The modules share some words. A *report* is the message with its own state that each node sends to
all others once a second. A `reader` is the permissions of the user who asks. It is None for a
*member*, a caller with a certificate of the cluster, who may see everything.
`node.authenticator.copy` is the node's copy of the cluster's users and settings.
`node.authenticator.only` is set while a restore admits only its own user. `node.state_machine` is
None unless the node runs a program's own state machine.

A `sliced_scan` of the store may stop early among deleted rows. Its `pause` is then the key from
which the caller goes on.
"""
