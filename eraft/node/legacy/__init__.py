"""Code that only older protocols need: it runs in an upgrade, until `eraft upgrade finish`.

For release 35ac6e2f (0.7.0, protocol 3), which has no tickets:

polling.py         blocked commands of this node poll their keys
older_fronts.py    a leader wakes the blocked clients of nodes that still run that release
probes.py          whether a blocking command would get something now

For release fe358ae (protocol 2), which has no sets in replies:

cached_replies.py  the reply that a script caches with an idempotency token

Four files import from here, and `tests/test_layers.py` allows no other: `clients/service.py` owns
the `Polling`, `replica_events.py` returns its rejected pops, `relay_leader/read_batch.py` answers
probes, and `execution/invocation.py` converts the replies of scripts.

A difference of a line or two stays where it applies, as a comparison with `eraft.features`. So do
the older effects of logged commands in `shardkv`, because old logs and archives are still replayed.
"""
