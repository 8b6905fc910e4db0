"""The state machine of the metaserver: the config table, the users and the cluster's settings.

`node/table/meta_replica.py` runs it in the Raft group with gid 0. Where to read on:

* `table` and `parts`: the config table and its records. `diff` and `version_chain` store its
  versions.
* `operations`: all requests. `meta_state_machine` applies them, with the rules in `membership`,
  `bucket_moves`, `drains`, `modes` and `table_recovery`.
* `users`, `libraries` and `cluster_settings`: a second record, which is stored beside the table.
* `balance`, `planning` and `replica_placement`: pure functions that decide where buckets and
  replicas go.
"""
