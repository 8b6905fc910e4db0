"""The data groups of this node.

Start with `shard_replica.py`. `proposing.py` makes the entries, and `pacing.py` keeps them in step
with those of other groups. `shard_base.py` has the part of the replica that the queues of expensive
writes (`admission/expensive_writes.py`) and scripts (`script_queue.py`) use. `overtaking.py` lets
short requests pass slow scripts. `hosted_replica.py` is the replica of a group with a state machine
of the user's program.
"""
