"""The archive: bases and log entries in a store, from which any moment can be restored.

stores/      a directory, or an S3 bucket
objects.py   the format
contents.py  an archive as it is read: the search for a moment, and the entries of a group
report.py    the restorable moments, gaps and missing objects, for `eraft archive status`
archiver.py  the threads of `eraft archive run`; its objects wait for the store in `spool.py`
resuming.py  the checks at its start, against a wrong store and against a clone of the cluster
recording/   the decisions of the archiver
replaying/   the state machine without a node: extraction, verification, and drained pushes
"""
