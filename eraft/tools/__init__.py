"""The programs that operators run around the nodes. `eraft.cli` has their flags and their help.

From top to bottom; imports point downwards only:

learn/           the lessons, on a web page or in the terminal
demo/            a cluster under faults, and a client that checks every answer
bench/           the load generator
dev/             a single node in the place of `redis-server`
importer/        moving in from Redis: from its files, or as its replica
archive/         continuous archiving, and the extraction of any moment
backup/          backups, restores and exports
recovery.py      the choice of the replica from which a group without a quorum is recovered
log_reader.py    the entries in the log of a stopped node
supervisor/      the processes of nodes, and the bootstrap and the members of their cluster
certificates/    the cluster's CA
cluster_client/  logins, requests to admin ports, and the status of a whole cluster
settings/        a node's settings from files and the environment
terminal/        progress lines, tables and log lines
files/           password files, TOML, paths, and atomic replacement
maxmemory.py     Redis's memory limit as a value of `database-sizes`
process_title.py the removal of passwords from the title that `ps` shows
times.py         moments and durations as users write and read them
failures.py      the errors and interruptions that end a tool
"""
