"""Client connections without their sockets, from bytes to replies.

`connection.py` has the state of a connection, and `service.py` the state that all of them share.
`input_parsing.py` decides when input is parsed, and `parser_setup.py` what the parser admits.
`command_handlers.py` dispatches each command by its kind, unless `shortcuts.py` takes it first.
`transaction_commands.py` queues the commands of a MULTI, and refuses a faulty one at EXEC.
Both modes use the files here; `cluster/` and `standalone/` take a command to its leader. Only the
two tables of handlers and shortcuts import `cluster/`.
"""
