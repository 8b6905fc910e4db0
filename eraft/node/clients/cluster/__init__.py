"""The transport of cluster mode: a command goes to a replica on this node, or gets MOVED."""
