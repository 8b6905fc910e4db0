"""The diagnosis of a cluster: its problems, their causes and the next steps.

The package does no I/O, and imports nothing from the node or its commands. `problems.find` lists
the problems of a `State`. The console fills that state from the reports that nodes send each other.
`eraft status` fills it from the nodes' replies, in `from_status.py`.

The *console* and `eraft status` show two kinds of data. The state of nodes and groups comes from
the admin command STATUS. The *usage* is the state of queues, databases, disks and the archive, and
comes from STATUS USAGE. A *released* node is one that runs an earlier release of eraft.
"""
