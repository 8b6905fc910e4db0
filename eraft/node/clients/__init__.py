"""Client connections without their sockets, from bytes to replies.

`connection.py` has the state of a connection, and decides when its input is parsed.
`command_handlers.py` dispatches each command by its kind. `service.py` has the shared state.
Both modes use the files here; `cluster/` and `standalone/` take a command to its leader.
"""
