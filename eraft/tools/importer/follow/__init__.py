"""`eraft import --follow`: a replica of a Redis, in the command's own process.

A thread (`replica_link.py`) writes all that the source sends to files (`spool.py`), so that the
source's buffer never overflows, and answers for them (`acknowledgements.py`). `live_import.py`
replays the files. If the source cannot resume, `lineage.py` decides whether a new copy is safe.

`cut_over.py` ends the replay, once the application has left the source (`clients.py`) and the keys
that could not be replayed are read from it (`fetching.py`).
"""
