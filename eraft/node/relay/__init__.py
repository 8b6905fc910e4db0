"""The front's side of the relay: commands of clients go to the leader of their database.

`relay_queue.py` has the rules, and `docs/spec/relay.pml` their model. The other side is in
`eraft.node.relay_leader`. A front that leads takes the same way, with a call in place of a frame.
"""
