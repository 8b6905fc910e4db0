"""Machine supervision: one supervisor per machine runs a node for every CPU.

supervisor.py    `eraft up`, with its `up_settings.py`; start here
agreement.py     how the machines agree on the plan of a new cluster, which `record.py` stores
port.py          the RPC port between supervisors, on `stream_server.py`
waiting_port.py  answers HTTP probes until the nodes run
keeper.py        runs the nodes, and restarts them
capacity.py      how many nodes fit, within the limits that `cgroups.py` finds
operations.py    `eraft machine`: balances, drains and replaces machines
copies.py        its warnings about groups that are left with few replicas
"""
