"""The checks that a source is whole and current, before an import has any effect.

`servers.py` and `files.py` find flaws, and `flaws.py` decides what a flaw means for a command.
`shards.py` recognizes the file of one master of a Redis Cluster. `readings.py` tells afterwards
whether a server has changed during its copy.
"""
