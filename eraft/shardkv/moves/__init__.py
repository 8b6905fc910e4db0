"""A group's part in moves of buckets: their export, import, recovery and removal."""
