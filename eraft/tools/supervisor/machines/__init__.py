"""Machine supervision: one supervisor per machine runs a node for every CPU.

Start with `supervisor.py`. `agreement.py` decides how machines bootstrap a cluster, `record.py`
persists a machine's plan, and `port.py` is the RPC port between supervisors. `keeper.py` runs the
nodes; until then `waiting_port.py` answers probes. `capacity.py` says how many there are, within
the limits that `cgroups.py` finds. `operations.py` balances, drains and replaces machines, and
`copies.py` says how many replicas that leaves.
"""
