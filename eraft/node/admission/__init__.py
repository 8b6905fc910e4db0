"""Admission: whether a write enters the log, by which path, and how soon.

Every replica has to apply what the leader logs, and none can undo it. So the leader decides first.
The client's node has already checked syntax and permissions (`clients/command_handlers.py`).

batch_checks.py      is a relayed command well-formed, and of its own database?
write_path.py        is a write cheap, is it expensive, or does it need a write set? Start here
cost.py              how much work is it for each replica?
full_disks.py        how early do filling disks refuse it?
expensive_writes.py  a group's queue of expensive writes, and the refusal for lack of disk space
batch_admission.py   all of this for a relayed batch, and the refusal by the fence of a restore

In cluster mode, `clients/cluster/key_commands.py` makes the same decisions for each single write.

The parser and the relay's scanner (`_core/client/`) are the fast path. They admit only writes that
`classify` would find cheap, and leave all others to this package. Both read the same declarations:
`fast_commands.py` and `bounded.py` in `shardkv/command_table/`.
"""
