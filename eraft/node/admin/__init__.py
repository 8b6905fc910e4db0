"""The admin port, through which operators and eraft's tools control a node.

`admin_client.py` parses, authorizes and dispatches the commands. `copy_command.py` serves backups,
`archive_commands.py` serves the archiver, and `recover_command.py` recovers a group that has lost
its majority. `tickets_command.py` serves the benchmark. The answer to STATUS comes from
`node/monitoring/`.
"""
