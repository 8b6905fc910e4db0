"""The leader's side of the relay: it executes the batches of fronts.

A new leader needs none of this state, because fronts repeat their unanswered batches.

batch_server.py     takes each batch, and passes its writes through `admission/`. Start here
request.py          an attempt at a batch, and its answer
read_batch.py       a batch of reads
logged_batch.py     a batch of writes, on its way through the log
write_set_batch.py  a batch of writes that the leader has to execute first
absent_keys.py      WATCH of an absent key, after a failover or a move
context.py          the parts of the node that these use

A front sends each *batch* of commands until it is answered, and each sending is an *attempt*.
`eraft.node.relay.relay_frames` has the formats, and explains the answers, such as AGAIN and DONE. A
`shard` is this node's replica of the database's group.
"""
