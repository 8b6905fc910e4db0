"""The usage of a cluster: its longest keys, its databases, and the disks that they fill."""
