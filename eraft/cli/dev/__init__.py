"""`eraft dev` and its aliases. `eraft.tools.dev` does the work."""
