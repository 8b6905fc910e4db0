"""Snapshot transfer between nodes.

`sending.py` offers them, `receiving.py` asks for one chunk after another and fills a new
generation. `snapshot_frames.py` has the frames between the two, and `rate.py` limits how fast they
leave. `eraft.node.replica.install` switches to the new generation.
"""
