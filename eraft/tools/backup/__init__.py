"""Backup, restore and export.

A backup is a directory (`format.py`) with the keys of each group as commands, or a stream
(`stream.py`). `creation.py` makes one: `group_copies.py` gets the keys from the groups' leaders.
`command_reader.py` reads the commands, and `command_sender.py` sends them to a cluster.

A whole backup is restored into a reserved cluster (`restoring.py`). `partial_restore.py` loads a
`selection.py` of it: into a reserved cluster, or behind the fence of one database
(`database_restore.py`). `size_limits.py` warns of keys that exceed the size of their database.

Collections travel in pieces (`collection_pieces.py`). An `export.py` has them as Redis's own
commands (`redis_commands.py`), or is an RDB file (`rdb_writer.py`).
"""
