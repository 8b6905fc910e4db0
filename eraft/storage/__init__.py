"""Storage on disk: the write-ahead log, the state store and the data directory.

`write_ahead_log.py` is the log that all Raft groups of a node share. `items.py` and `segments.py`
describe its format, and `log_recovery.py` reads it at a start.

`rocks.py` is the state store, and `rows.py` describes its keys. A state machine sees the store
through `replica_rows.py`, which keeps its changes in an overlay until the node writes them.
`snapshots.py` copies the rows of a replica. `directory.py` formats and locks the data directory.
"""
