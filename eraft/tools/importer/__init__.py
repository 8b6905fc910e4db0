"""Moving in from Redis: `eraft check-redis` and `eraft import`.

The *source* is the Redis, or its files. Keys that cannot be imported are *left behind*.

check/           whether an application will work on eraft
soundness/       whether the source is whole and current, checked before an import
target.py        the cluster that an import fills; `volumes.py` checks that the keys will fit
destination.py   takes the source's keys, maps their databases, and sends them
occupancy.py     refuses, keeps or deletes the cluster's keys; `libraries.py` keeps its functions
new_keys.py      adds keys without changing others, and compares values by `digests.py`
left_behind.py   the report of all that does not arrive
file_import.py   the import of a file, whose kind `redis_files.py` tells
rdb/             the reader of RDB files
append_only.py   the import of an append-only file
source.py        a running source, to which `access/` connects
redis_import.py  the copy of its keys, with `redis_collections.py`; `users.py` copies its users
follow/          a live import, as a replica of the source
replay/          applies a snapshot and the writes after it, for `append_only.py` and `follow/`
"""
