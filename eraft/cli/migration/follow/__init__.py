"""`eraft import --follow`: a replica of a Redis, in the command's own process.

A thread (`replica_link.py`) writes all that the source sends to files (`spool.py`), so that the
source's buffer never overflows. `follower.py` replays these, and `cut_over.py` ends that.
"""
