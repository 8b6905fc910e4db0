"""`eraft cluster`. `eraft.tools.supervisor.local_cluster` does the work."""
