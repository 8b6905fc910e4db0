"""The other nodes: handshakes, announcements (gossip), and outgoing frames.

Start with `known.py`, this node's view of each peer. `handshake.py` admits connections, `gossip.py`
has the announcements, `clocks.py` the time that nodes agree on, and `outbox.py` the frames that
leave in a turn. `addresses.py` says where a node is dialled.
"""
