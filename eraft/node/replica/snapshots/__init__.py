"""Snapshot transfer between nodes.

sending.py          the leader offers a snapshot, and sends its chunks
receiving.py        the follower asks for one chunk after another, and fills a new generation
snapshot_frames.py  the frames between the two
rate.py             limits how fast the chunks leave

`eraft.node.replica.install` then switches the replica to the new generation.
"""
