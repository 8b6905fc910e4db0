"""The diagnosis of a cluster from the reports of its nodes. It imports nothing of a node."""
