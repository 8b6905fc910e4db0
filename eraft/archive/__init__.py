"""The archive: bases and log entries in a store, from which any moment can be restored.

stores/      a directory, or an S3 bucket
objects.py   the format
contents.py  an archive as it is read: the search for a moment, and the entries of a group
recording/   the decisions of `eraft archive run`, whose threads are in `eraft.cli.archive`
replaying/   the state machine without a node: extraction, verification, and drained pushes
times.py     moments and durations as users write and read them
"""
