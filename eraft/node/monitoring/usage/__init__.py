"""What clients keep in a cluster: its queues and databases, and the disks that they fill."""
