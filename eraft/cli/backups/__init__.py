"""Backup, restore and export.

Start with `backup_command.py` and `export_command.py`. A backup is a directory (`archive.py`) with
the keys of each group as commands, or a stream (`stream.py`). `group_copies.py` gets them from the
groups' leaders, and `command_reader.py` reads them. `command_sender.py` sends commands to a
cluster: those of an import, or a `selection.py` of a backup. `restore_command.py` loads that into a
reserved cluster (`restoring.py`), or behind the fence of one database (`database_restore.py`).
Collections travel in pieces (`collection_pieces.py`). An export has them as Redis's own commands
(`redis_commands.py`), or is an RDB file (`rdb_writer.py`).
"""
