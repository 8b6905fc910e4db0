"""Persistence: group commit to the write-ahead log, and writes and flushes of the state store.

Start with `journal.py`, which batches the log items of all groups into one record at a time (group
commit). `writing.py` writes applied rows to the state store, and `residency.py` keeps those of a
busy queue in memory instead. `flushing.py` has the store flushed, so that the log can be compacted.
`generations.py` numbers and deletes replicas' states. `prefetching.py` has threads read the rows
that are not in memory. `disk_speed.py` finds out which nodes have slow disks.

`disk_budget.py` divides the space of the disk. As the disk fills, `log_space.py` shortens the log,
`pins.py` ends backups, and `throttle.py` pauses applying until compactions have caught up.
"""
