"""Moves: live migration of buckets (hash slots) between groups, while clients write to them.

The leader of the target group drives the move (`move_target.py`): it pulls one page of rows after
another. The leader of the source group answers (`move_source.py`). Neither has state of its own
that matters: the next step follows from the applied state of its group and from the config table,
so a new leader resumes where the last one stopped. `mover.py` calls both in each turn, and
`move_frames.py` has the frames between the two. `planner.py` opens moves, at the metaserver.
"""
