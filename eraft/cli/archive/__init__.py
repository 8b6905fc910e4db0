"""`eraft archive`. Start with `archive_command.py`; `eraft.tools.archive` does the work."""
