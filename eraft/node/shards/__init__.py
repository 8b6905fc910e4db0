"""The data groups of this node: their replicas, and how a leader makes entries.

shard_replica.py    the replica of a data group. Start here
shard_base.py       the part of that replica which its queues and reads use
proposing.py        makes the next entry of the writes that wait
pacing.py           keeps the entries in step with those of other groups
script_queue.py     the scripts that wait for an entry; `script_calls.py` executes their commands
overtaking.py       lets short requests pass slow scripts
long_scripts.py     scripts of several turns; `long_reads.py` queues such reads
lookahead.py        prefetches the rows that committed entries will read
group_clock.py      the time of a group; `replica_clock.py` ties it to a replica's role
event_ring.py       the latest events of a replica, such as published messages
bucket_loads.py     the load of buckets; `slow_reads.py` adds reads to the SLOWLOG
hosted_replica.py   the replica of a group with the state machine of the user's program
stamped_replica.py  such a replica with a clock, for replicated objects
forwarding.py       passes a program's proposals from a follower to the leader
"""
