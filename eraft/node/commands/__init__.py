"""Server commands: those that a node answers by itself, without a data group.

These are the commands about connections, the server and the cluster. Start with `dispatch.py`,
which finds and calls the function of a command. `context.py` has the arguments that each function
gets. Each command group has a file, in which a command is declared above its function.
`statistics.py` and `command_times.py` keep the statistics that INFO and the metrics show.
"""
