"""Backup, restore, export and import.

Start with `backup_command.py` and `transfer.py`. A backup is a directory (`archive.py`) with the
keys of each group as commands, or a stream (`stream.py`). `group_copies.py` gets them from the
groups' leaders, and `command_reader.py` reads them. `command_sender.py` sends commands to a
cluster: those of a backup (`restoring.py`), or those of an import, whose `destination.py` maps the
databases. An import reads a file (`file_import.py`, `rdb/`) or a running server
(`redis_import.py`, `redis_collections.py`). Collections travel in pieces (`collection_pieces.py`),
which exported files have as Redis's own commands (`redis_commands.py`).
"""
