"""Backup, restore and export.

A backup has the keys of each group as commands. A large collection is split into *pieces*.

format.py             a backup as a directory; `stream.py` has it as a tar stream
creation.py           the steps that make a backup
group_copies.py       the keys of each group, read from its leader
retention.py          the deletion of old backups
command_reader.py     the parser of the commands; `collection_pieces.py` checks their pieces
command_sender.py     the client that sends them to a cluster
restoring.py          a restore into a cluster that is reserved for it
partial_restore.py    a restore of some keys, which `selection.py` chooses
database_restore.py   a restore behind the fence of one database, with `replay_request.py`
markers.py            the keys that show a cluster as half restored
size_limits.py        warnings about keys that exceed the size of their database
clock_offsets.py      the correction of expiry times for groups whose clocks are off
export.py             an export, as Redis's commands (`redis_commands.py`) or RDB (`rdb_writer.py`)
"""
