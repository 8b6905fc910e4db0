"""The state machine of a data group: commands, values, expiry, and the buckets that it serves.

Start with `shard_state_machine.py`. The folder `command_table/` has the machinery that declares and
validates commands, `commands/` their functions, and `types/` the values on which these work.
`moves/` moves buckets between groups, `tickets/` keeps blocked commands, and `rdb/` has Redis's
format for DUMP and RESTORE.
"""
