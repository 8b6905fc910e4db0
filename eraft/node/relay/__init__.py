"""The front's side of the relay: commands of clients go to the leader of their database.

The *front* is the node to which a client is connected. If it is the leader too, its commands take
the same way, with a call in place of a frame. The other side is in `eraft.node.relay_leader`.

relay_queue.py      numbered batches, each executed once; `docs/spec/relay.pml` is their model
relays.py           all queues of a node
carryover.py        the commands that a batch has left over
repeated_pushes.py  a push that a client repeats in an outage adds its job once
linger.py           when the next batch leaves
leader_route.py     to which node it goes
starts.py           the number that tells a node's batches from those before its restart
relay_frames.py     the wire format
"""
