"""The replay of a Redis's snapshot and writes, each exactly once.

`command_stream.py` reads the writes, and `replayer.py` decides what each means here.
`checkpoints.py` sends them with ERAFT.REPLAY, which `eraft.shardkv.replay` explains.
`refusals.py` finds the keys that a refused write costs.
"""
