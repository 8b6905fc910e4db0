"""Client connections without their sockets, from bytes to replies.

Both modes use the files of this folder. These are the main ones:

connection.py            the state of one connection
service.py               the state that all connections share
input_parsing.py         decides when input is parsed
parser_setup.py          decides which commands the parser admits by itself
shortcuts.py             takes a few frequent commands before they are dispatched
command_handlers.py      dispatches every other command by its kind
transaction_commands.py  queues the commands of a MULTI, and refuses a faulty one at EXEC

A transport then takes the command to its leader: `cluster/` in cluster mode, and `standalone/` in
standalone mode. Of the files here, only `command_handlers.py` and `shortcuts.py` import `cluster/`.
"""
