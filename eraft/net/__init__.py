"""The shell of a node, on uvloop: sockets, timers, signals and threads for the disk.

The code in `eraft.node` only decides. This package gives it the time and its input, and carries out
what it returns.

`server.py` starts and stops a node, `shell.py` gives it its turns and `ticker.py` its ticks.
`stopping.py` decides when a node that stops may end. `disk_work.py` prepares its log and flushes
its store. `clients/` has the connections of clients and operators, `peers/` those between nodes,
`http/` the console and the metrics, and `ports/` what all ports have in common. `tls/` handles
certificates, and `process/` the resources of the process. Connections see the server through
`shell.py`.
"""
