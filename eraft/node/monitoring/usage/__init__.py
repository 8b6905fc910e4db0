"""What clients keep in a cluster: its keys and databases, and the disks that they fill."""
