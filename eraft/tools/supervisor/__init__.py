"""The processes of nodes, and the bootstrap and the members of their cluster.

machines/       `eraft up`, a service on each machine. It restarts nodes that exit, stops them when
                it is stopped, and has the same ports on all machines, so that they find each other.
local_cluster/  `eraft cluster`, for trials on one machine. Its nodes outlive the command, stay down
                after a crash until somebody starts them, and have any free ports.
lifecycle/      the steps that both share
"""
