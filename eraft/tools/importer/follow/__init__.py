"""`eraft import --follow`: a replica of a Redis, in the command's own process.

A thread (`replica_link.py`) writes all that the source sends to files, the *spool* (`spool.py`), so
that the source's buffer never overflows. It also acknowledges the writes (`acknowledgements.py`).
`live_import.py` replays the files into the cluster. If the source cannot resume replication,
`lineage.py` decides whether a new copy is safe.

The *cut-over* (`cut_over.py`) ends the import. It waits until the application has left the source
(`clients.py`, `upstream.py`), and fetches the keys that could not be replayed (`fetching.py`).
`takeover.py` lets a second command ask the running one for the cut-over.
"""
