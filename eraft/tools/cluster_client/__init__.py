"""The client by which all tools talk to a cluster.

`admin.py` is one connection, which logs in with the `credentials.py` of the process. `nodes.py`
fails over between nodes, and `elections.py` waits for a leader. `status_report.py` joins the
answers of all nodes into one report.
"""
