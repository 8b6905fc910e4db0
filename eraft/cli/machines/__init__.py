"""`eraft up`, `ready` and `machine`. `eraft.tools.supervisor.machines` does the work."""
