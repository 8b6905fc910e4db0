"""Moving in from Redis: `eraft check-redis` and `eraft import`.

`check/` finds out whether an application will work on eraft.

An import reads a file (`file_import.py`, `rdb/`) or a running server (`access/`, `source.py`,
`redis_import.py`, `redis_collections.py`), and gives the keys to its `destination.py`, which maps
the databases. `left_behind.py` names what does not arrive. `soundness/` first checks that the
source is whole and current, and `redis_files.py` tells the kinds of files apart. `volumes.py`
measures the source if a database of the cluster has a size.

An append-only file (`append_only.py`) and a server that is followed (`follow/`) are a snapshot and
then a stream of writes. `replay/` applies those.
"""
