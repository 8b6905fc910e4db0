"""`eraft archive`. Start with `archive_command.py`, and read `eraft.archive` for what it does.

`archiver.py` has the threads of `run`, and `spool.py` the objects that wait for the store. The
other operations read an archive: `extract_command.py`, `log_command.py` and `check_commands.py`.
"""
