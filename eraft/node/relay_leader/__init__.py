"""The leader's side of the relay: it executes the batches of fronts, and keeps their waits.

`batch_server.py` takes the frames. None of this state is needed after a change of the leader.
"""
