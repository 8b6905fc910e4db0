"""`eraft backup` and `eraft export`. `eraft.tools.backup` does the work."""
