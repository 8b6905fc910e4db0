"""The decisions of the archiver, without a clock, a socket or a thread.

A `tailer.py` for each group asks a replica for entries and bases. The `recorder.py` cuts them
into objects. `retention.py` deletes the old ones.
"""
