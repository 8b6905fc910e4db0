"""The diagnosis of a cluster, without I/O, and without anything of a node or of its commands.

`problems.find` lists the problems of a `State`. The console fills that state from the reports that
nodes send each other, and `eraft status` from their replies (`from_status`).
"""
