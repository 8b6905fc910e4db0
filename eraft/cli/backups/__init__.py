"""Backup, restore and export.

Start with `backup_command.py` and `export_command.py`. A backup is a directory (`archive.py`) with
the keys of each group as commands, or a stream (`stream.py`). `group_copies.py` gets them from the
groups' leaders, and `command_reader.py` reads them. `command_sender.py` sends commands to a
cluster: those of a backup (`restoring.py`), or those of an import. Collections travel in pieces
(`collection_pieces.py`). An export has them as Redis's own commands (`redis_commands.py`), or is an
RDB file (`rdb_writer.py`).
"""
