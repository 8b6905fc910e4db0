"""Server commands, which a node answers without its groups: connection, server and cluster.

Start with `dispatch.py`, which finds and calls their functions. `context.py` has the arguments of
these. Each command group has a file, in which commands are declared above their functions.
`statistics.py` and `command_times.py` keep the statistics that INFO and the metrics show.
"""
