"""Code that only older protocols need: it runs in an upgrade, until `eraft upgrade finish`.

For release b3035a2c (0.24.0, protocol 6), whose groups do not see the notes of Celery:

front_notes.py     fronts search for those notes, and tell each other of them

For release 35ac6e2f (0.7.0, protocol 3), which has no tickets:

polling.py         blocked commands of this node poll their keys
older_fronts.py    a leader wakes the blocked clients of nodes that still run that release
probes.py          whether a blocking command would get something now

For release fe358ae (protocol 2), which has no sets in replies:

cached_replies.py  the reply that a script caches with an idempotency token

Five files import from here, and `tests/test_layers.py` allows no other: `assembly.py` makes the
`FrontNotes` and the `Polling`, `clients/service.py` owns them, `replica_events.py` returns the
latter's rejected pops, `relay_leader/read_batch.py` answers probes, and `execution/invocation.py`
converts the replies of scripts.

A difference of a line or two stays where it applies, as a comparison with `eraft.features`. So do
the older effects of logged commands in `shardkv`, because old logs and archives are still replayed.
"""
